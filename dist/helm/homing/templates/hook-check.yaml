{{- /*
Checks the configuration with the new image and the real Secrets, before an upgrade changes anything. It is left out
while the ring's or the HTTP Secret is missing, since a hook runs before the chart can make them.
*/}}
{{- $ring := or .Values.ring.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "homing.ringSecret" .)) }}
{{- $http := or .Values.http.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "homing.httpSecret" .)) }}
{{- if and .Release.IsUpgrade $ring $http (dig "checkUpgrades" true (.Values.hooks | default dict)) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "homing.fullname" . }}-check
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.hookLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
    {{- include "homing.files" . | nindent 4 }}
    {{- with (.Values.hooks).podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "homing.hookSettings" . | nindent 2 }}
  {{- with include "homing.serviceAccount" . }}
  {{- if lookup "v1" "ServiceAccount" $.Release.Namespace . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  {{- end }}
  # Homing finds itself among the proxies by its host name. Without a subdomain the name is not in DNS.
  hostname: {{ include "homing.fullname" . }}-0
  containers:
    - name: homing
      {{- include "homing.containerSettings" . | nindent 6 }}
      args: [check, --can-start]
      env:
        - name: RING_PROXIES
          value: {{ include "homing.proxies" . | quote }}
        {{- include "homing.env" . | nindent 8 }}
      volumeMounts:
        {{- include "homing.volumeMounts" . | nindent 8 }}
  volumes:
    - name: state
      emptyDir: {}
    {{- include "homing.volumes" . | nindent 4 }}
{{- end }}
