{{- $listeners := include "homing.internalListeners" . | fromYaml }}
{{- if $listeners }}
# For MTAs and administrators within the cluster. These ports trust their clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "homing.fullname" . }}-internal
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
spec:
  type: ClusterIP
  {{- if .Values.ipv6 }}
  ipFamilyPolicy: PreferDualStack
  {{- end }}
  selector:
    {{- include "homing.selector" . | nindent 4 }}
  ports:
    {{- range $type, $listener := $listeners }}
    - {name: {{ $type }}, port: {{ $listener.port }}}
    {{- end }}
{{- end }}
