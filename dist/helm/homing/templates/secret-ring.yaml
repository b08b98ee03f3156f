{{- if not .Values.ring.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "homing.ringSecret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "homing.ringSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 64 | b64enc) $installed | quote }}
{{- end }}
