{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "homing.selector" . | nindent 6 }}
{{- end }}
