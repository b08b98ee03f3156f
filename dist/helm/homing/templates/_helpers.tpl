{{/* Kubernetes adds 11 characters to the name of a StatefulSet, in a label of 63 at most. */}}
{{- define "homing.fullname" -}}
{{- $usual := ternary .Release.Name (printf "%s-homing" .Release.Name) (contains "homing" .Release.Name) -}}
{{- .Values.fullnameOverride | default $usual | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "homing.selector" -}}
app.kubernetes.io/name: homing
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "homing.labels" -}}
{{ include "homing.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{- end -}}

{{/* The domain of the proxies' DNS names. */}}
{{- define "homing.ringDomain" -}}
{{ include "homing.fullname" . }}-ring.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "homing.ringSecret" -}}
{{ .Values.ring.existingSecret | default (printf "%s-ring" (include "homing.fullname" .)) }}
{{- end -}}

{{- define "homing.httpSecret" -}}
{{ .Values.http.existingSecret | default (printf "%s-http" (include "homing.fullname" .)) }}
{{- end -}}

{{/* The Secret with the CA of the backends. Empty: they are not verified. */}}
{{- define "homing.backendCaSecret" -}}
{{- if .Values.backends.tls.verify -}}
{{ .Values.backends.tls.caSecret | default .Values.tls.secretName }}
{{- end -}}
{{- end -}}

{{/* The ports for mail clients, as a YAML map from name to number. */}}
{{- define "homing.publicPorts" -}}
{{- if .Values.protocols.imap }}
imap: 143
imaps: 993
{{- end }}
{{- if .Values.protocols.pop3 }}
pop3: 110
pop3s: 995
{{- end }}
{{- if .Values.protocols.submission }}
submission: 587
submissions: 465
{{- end }}
{{- if .Values.protocols.managesieve }}
sieve: 4190
{{- end }}
{{- end -}}

{{/* The enabled listeners of the internal Service, as a YAML map from their type to their values. */}}
{{- define "homing.internalListeners" -}}
{{- range $type, $listener := dict "lmtp" .Values.lmtp "doveadm" .Values.doveadm "quota-status" .Values.quotaStatus }}
{{- if $listener.enabled }}
{{ $type }}: {{ toJson $listener }}
{{- end }}
{{- end }}
{{- end -}}
