# Gives each proxy its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "homing.fullname" . }}-ring
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labelsWith" (list . (dict "app.kubernetes.io/component" "ring")) | nindent 4 }}
spec:
  clusterIP: None
  # A proxy becomes ready only after it has found the others by these names.
  publishNotReadyAddresses: true
  selector:
    {{- include "homing.selector" . | nindent 4 }}
  ports:
    - {name: ring, port: 9090}
    - {name: health, port: 9092}
    - {name: https, port: 8443}
