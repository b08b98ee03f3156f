{{- $domain := printf "%s.svc.%s." .Release.Namespace .Values.clusterDomain -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "homing.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.hookLabels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    # The pod stays, for `helm test --logs`.
    helm.sh/hook-delete-policy: before-hook-creation
    {{- with (.Values.hooks).podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "homing.hookSettings" . | nindent 2 }}
  {{- with include "homing.serviceAccount" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  containers:
    - name: test
      {{- include "homing.containerSettings" . | nindent 6 }}
      command:
        - bash
        - -c
        - |
          {{- .Files.Get "files/test.sh" | trim | nindent 10 }}
        - test.sh
      args:
        - {{ .Values.replicas | quote }}
        - {{ include "homing.fullname" . }}-ready.{{ $domain }}
        - {{ include "homing.fullname" . }}.{{ $domain }}
        {{- range $port := omit (include "homing.publicPorts" . | fromYaml) "imaps" "pop3s" "submissions" }}
        - {{ quote $port }}
        {{- end }}
