{{- include "homing.checkValues" . -}}
{{- include "homing.checkReplicas" . -}}
{{- include "homing.checkVolumes" . -}}
{{- include "homing.checkDomain" . -}}
{{- include "homing.checkBackends" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  proxies: {{ include "homing.proxies" . | quote }}
