# Lists the ready proxies in DNS, so that `helm test` needs no access to the API.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "homing.fullname" . }}-ready
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "homing.selector" . | nindent 4 }}
  ports:
    - {name: ring, port: 9090}
