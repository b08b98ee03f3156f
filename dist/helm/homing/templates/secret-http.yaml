{{- if not .Values.http.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "homing.httpSecret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "homing.httpSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
data:
  {{- if $installed }}
  {{- toYaml $installed.data | nindent 2 }}
  {{- else }}
  {{- /* Ten years: nothing renews this certificate, and only the ServiceMonitor trusts its CA. */}}
  {{- $ca := genCA "Homing HTTP CA" 3650 }}
  {{- $names := list (include "homing.ringDomain" .) "localhost" }}
  {{- $certificate := genSignedCert "Homing HTTP" nil $names 3650 $ca }}
  {{- $token := randAlphaNum 64 }}
  ca.crt: {{ $ca.Cert | b64enc | quote }}
  tls.crt: {{ $certificate.Cert | b64enc | quote }}
  tls.key: {{ $certificate.Key | b64enc | quote }}
  token: {{ $token | b64enc | quote }}
  tokens: {{ printf "prometheus read sha256:%s\n" (sha256sum $token) | b64enc | quote }}
  {{- end }}
{{- end }}
