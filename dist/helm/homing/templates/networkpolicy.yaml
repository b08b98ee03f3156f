{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "homing.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range $port := include "homing.publicPorts" . | fromYaml }}
        - port: {{ $port }}
        {{- end }}
    - ports: [{port: 9090}, {port: 9092}]
      from:
        - podSelector:
            matchLabels:
              {{- include "homing.selector" . | nindent 14 }}
    {{- range $listener := include "homing.internalListeners" . | fromYaml }}
    - ports: [{port: {{ $listener.port }}}]
      from: {{ toJson $listener.from }}
    {{- end }}
    {{- with .Values.http.from }}
    - ports: [{port: 8443}]
      from: {{ toJson . }}
    {{- end }}
{{- end }}
