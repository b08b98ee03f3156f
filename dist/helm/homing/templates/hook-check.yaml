{{- /*
Checks the configuration with the new image and the real Secrets, before an upgrade changes anything. It is left out
while the ring's or the HTTP Secret is missing, since a hook runs before the chart can make them.

An upgrade from release 1 also tries the backends, which now need a trusted certificate. No other upgrade does, and no
rollback, since a backend that is down would refuse them.
*/}}
{{- $ring := or .Values.ring.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "homing.ringSecret" .)) }}
{{- $http := or .Values.http.existingSecret (lookup "v1" "Secret" .Release.Namespace (include "homing.httpSecret" .)) }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "homing.fullname" .) }}
{{- $fromRelease1 := dig "metadata" "labels" "app.kubernetes.io/version" "" $running | hasPrefix "1." }}
{{- if and .Release.IsUpgrade $ring $http (dig "checkUpgrades" true (.Values.hooks | default dict)) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "homing.fullname" . }}-check
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- if $fromRelease1 }}
    {{- /* The backends' NetworkPolicy admits the proxies' name. Services and the budget select their instance too. */}}
    {{- $instance := dict "app.kubernetes.io/instance" (printf "%s-hook" .Release.Name) }}
    {{- include "homing.labelsWith" (list . (merge $instance ((.Values.hooks).podLabels | default dict))) | nindent 4 }}
    {{- else }}
    {{- include "homing.hookLabels" . | nindent 4 }}
    {{- end }}
  annotations:
    helm.sh/hook: pre-upgrade{{ if not $fromRelease1 }},pre-rollback{{ end }}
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
      args: [check, --can-start{{ if $fromRelease1 }}, --upgrade{{ end }}]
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
