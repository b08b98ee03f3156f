{{- include "homing.checkValues" . -}}
{{- include "homing.checkReplicas" . -}}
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
  homing.toml: |
    director_servers = [
    {{- range $ordinal := until (int .Values.replicas) }}
      "name:{{ include "homing.fullname" $ }}-{{ $ordinal }}.{{ include "homing.ringDomain" $ }}.:9090",
    {{- end }}
    ]
    {{- include "homing.config" . | nindent 4 }}
