{{/* The parts that the proxies' pods share with those of the hooks. */}}

{{/*
Annotations that the pod mounts as files. They belong to its revision, so a mistake never reaches a running proxy.
A ConfigMap would change under all pods at once, or be deleted by Helm while the old pods still need it.
*/}}
{{- define "homing.files" -}}
homing/config: |
  director_servers = "${RING_PROXIES}"
  {{- include "homing.config" . | nindent 2 }}
{{- with (.Values.fenceCommand).script }}
homing/fence-command: {{ toJson . }}
{{- end }}
{{- end -}}

{{- define "homing.podSettings" -}}
enableServiceLinks: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- range $name := list "priorityClassName" "nodeSelector" "tolerations" "dnsPolicy" "dnsConfig" }}
{{- with get $.Values $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{/* A hook runs once, on a node that a proxy could have. */}}
{{- define "homing.hookSettings" -}}
{{ include "homing.podSettings" . }}
restartPolicy: Never
# A pod that waits for a missing image or Secret fails before Helm's own timeout.
activeDeadlineSeconds: 240
automountServiceAccountToken: false
{{- with (.Values.affinity).nodeAffinity }}
affinity: {nodeAffinity: {{ toJson . }}}
{{- end }}
{{- end -}}

{{- define "homing.containerSettings" -}}
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
# `kubectl describe pod` then says why the container has failed.
terminationMessagePolicy: FallbackToLogsOnError
{{- with .Values.image }}
{{- $version := ternary (print "@" .digest) (print ":" (.tag | default $.Chart.AppVersion)) (ne .digest "") }}
image: {{ print .repository $version | quote }}
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
{{- end -}}

{{- define "homing.env" -}}
# As --expand-env, but also for the commands of operators in the pod.
- name: HOMING_EXPAND_ENV
  value: "1"
- name: NODE_IP
  valueFrom: {fieldRef: {fieldPath: status.hostIP}}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "homing.volumeMounts" -}}
- {name: config, mountPath: /etc/homing, readOnly: true}
- {name: state, mountPath: /var/lib/homing}
- {name: run, mountPath: /run/homing}
- {name: spool, mountPath: /var/tmp}
{{- if (.Values.fenceCommand).secretName }}
- {name: fence-secret, mountPath: /etc/homing-fence, readOnly: true}
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* All volumes but `state`. */}}
{{- define "homing.volumes" -}}
- name: config
  projected:
    defaultMode: 0440
    sources:
      - downwardAPI:
          items:
            - {path: homing.toml, fieldRef: {fieldPath: "metadata.annotations['homing/config']"}}
            {{- if (.Values.fenceCommand).script }}
            - {path: fence-command, mode: 0550, fieldRef: {fieldPath: "metadata.annotations['homing/fence-command']"}}
            {{- end }}
      - secret:
          name: {{ include "homing.ringSecret" . | quote }}
          items: [{key: secret, path: ring/secret}]
      - secret:
          name: {{ include "homing.httpSecret" . | quote }}
          items:
            - {key: tokens, path: http/tokens}
            - {key: tls.crt, path: http/tls.crt}
            - {key: tls.key, path: http/tls.key}
      {{- with .Values.tls.secretName }}
      - secret:
          name: {{ quote . }}
          items: [{key: tls.crt, path: tls/tls.crt}, {key: tls.key, path: tls/tls.key}]
      {{- end }}
      {{- with include "homing.backendCaSecret" . }}
      - secret:
          name: {{ quote . }}
          items: [{key: ca.crt, path: backend-ca/ca.crt}]
      {{- end }}
      {{- with .Values.doveadm.passwordSecret }}
      - secret:
          name: {{ quote . }}
          items: [{key: password, path: doveadm/password}]
      {{- end }}
      {{- with (.Values.storageCheck).passwordSecret }}
      - secret:
          name: {{ quote . }}
          items: [{key: password, path: health/password}]
      {{- end }}
- name: run
  emptyDir: {medium: Memory, sizeLimit: 1Mi}
- name: spool
  emptyDir: {}
{{- with (.Values.fenceCommand).secretName }}
- name: fence-secret
  secret: {secretName: {{ quote . }}, defaultMode: 0440}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}
