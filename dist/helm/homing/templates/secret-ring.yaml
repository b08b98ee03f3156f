{{- if not .Values.ring.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "homing.ringSecret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "homing.ringSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
{{- if or $installed.immutable (not (include "homing.seesCluster" .)) }}
  annotations:
    homing/note: >-
      Each rendering without a cluster makes another secret, which would split the ring. So this Secret is immutable.
      Copy it to a Secret of your own, and set ring.existingSecret.
immutable: true
{{- end }}
data:
  secret: {{ dig "data" "secret" (randAlphaNum 64 | b64enc) $installed | quote }}
{{- end }}
