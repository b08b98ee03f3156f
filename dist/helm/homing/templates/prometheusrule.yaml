{{- if .Values.alerts.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labelsWith" (list . .Values.alerts.labels) | nindent 4 }}
spec:
  {{- .Files.Get "files/homing-alerts.yml" | nindent 2 }}
{{- end }}
