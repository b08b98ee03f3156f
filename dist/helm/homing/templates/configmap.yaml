{{- include "homing.checkValues" . -}}
{{- include "homing.checkReplicas" . -}}
{{- include "homing.checkVolumes" . -}}
{{- include "homing.checkDomain" . -}}
{{- include "homing.checkBackends" . -}}
{{- $name := include "homing.fullname" . -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "homing.toml" "" -}}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $hasOwnConfig := dig "spec" "template" "metadata" "annotations" "homing/config" "" $set -}}
{{- $isRolledOut := eq (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
data:
  replicas: {{ .Values.replicas | quote }}
  proxies: {{ include "homing.proxies" . | quote }}
  # Only pods of the chart 1.0.0 mount this copy. It does not change while one of them may be left.
  {{- if and $installed (not (and $hasOwnConfig $isRolledOut)) }}
  homing.toml: {{ toJson $installed }}
  {{- else }}
  homing.toml: |
    director_servers = {{ include "homing.proxies" . | splitList " " | toJson }}
    {{- include "homing.config" . | replace "backend_auto_add = true\n" "" | nindent 4 }}
  {{- end }}
