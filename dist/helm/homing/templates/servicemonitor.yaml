{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labelsWith" (list . .Values.serviceMonitor.labels) | nindent 4 }}
spec:
  # The alerts expect job="homing".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "homing.selector" . | nindent 6 }}
      app.kubernetes.io/component: ring
  endpoints:
    - port: https
      scheme: https
      interval: {{ .Values.serviceMonitor.interval }}
      authorization:
        credentials: {name: {{ include "homing.httpSecret" . | quote }}, key: token}
      tlsConfig:
        serverName: {{ include "homing.ringDomain" . }}
        ca:
          secret: {name: {{ include "homing.httpSecret" . | quote }}, key: ca.crt}
      relabelings:
        # A proxy keeps its name at a new address, and so its time series.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        {{- if .Values.nameOverride }}
        - {action: replace, replacement: homing, targetLabel: job}
        {{- end }}
{{- end }}
