{{/*
`helm upgrade --reuse-values` keeps the defaults of the chart that a site has first installed. So every template must
accept that a value is missing which an earlier chart did not have, as (.Values.serviceAccount).name does.
*/}}

{{- define "homing.name" -}}
{{ .Values.nameOverride | default "homing" }}
{{- end -}}

{{/* Kubernetes adds 11 characters to the name of a StatefulSet, in a label of 63 at most. */}}
{{- define "homing.fullname" -}}
{{- $name := include "homing.name" . -}}
{{- $usual := ternary .Release.Name (printf "%s-%s" .Release.Name $name) (contains $name .Release.Name) -}}
{{- .Values.fullnameOverride | default $usual | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "homing.selector" -}}
app.kubernetes.io/name: {{ include "homing.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "homing.labels" -}}
{{ include "homing.labelsWith" (list . dict) }}
{{- end -}}

{{/* Takes a list of the context and an object's own labels, which win over the chart's and over commonLabels. */}}
{{- define "homing.labelsWith" -}}
{{- $root := first . -}}
{{- $chart := dict
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_")
-}}
{{- $selector := include "homing.selector" $root | fromYaml -}}
{{- merge dict (last . | default dict) $selector $chart ($root.Values.commonLabels | default dict) | toYaml -}}
{{- end -}}

{{/* The labels of a hook's pod. Under the proxies' name it would get clients, and count for the disruption budget. */}}
{{- define "homing.hookLabels" -}}
{{- $name := dict "app.kubernetes.io/name" (printf "%s-hook" (include "homing.name" .)) -}}
{{ include "homing.labelsWith" (list . (merge $name ((.Values.hooks).podLabels | default dict))) }}
{{- end -}}

{{/* The proxies' ServiceAccount. Empty: the default of the namespace. */}}
{{- define "homing.serviceAccount" -}}
{{- if (.Values.serviceAccount).name -}}
{{ .Values.serviceAccount.name }}
{{- else if (.Values.serviceAccount).create -}}
{{ include "homing.fullname" . }}
{{- end -}}
{{- end -}}

{{/*
Empty if the chart is only rendered, so that `lookup` finds nothing. Every namespace has this ConfigMap. The second
lookup is for --create-namespace, and is made only then, since it needs rights beyond the release's namespace.
*/}}
{{- define "homing.seesCluster" -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" -}}
true
{{- else if lookup "v1" "ConfigMap" "kube-system" "kube-root-ca.crt" -}}
true
{{- end -}}
{{- end -}}

{{/* The domain of the proxies' DNS names. */}}
{{- define "homing.ringDomain" -}}
{{ include "homing.fullname" . }}-ring.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{/* The value of director_servers, with spaces between its items. */}}
{{- define "homing.proxies" -}}
{{- $proxies := list -}}
{{- range $ordinal := until (int .Values.replicas) -}}
{{- $host := printf "%s-%d.%s" (include "homing.fullname" $) $ordinal (include "homing.ringDomain" $) -}}
{{- $proxies = append $proxies (printf "name:%s.:9090" $host) -}}
{{- end -}}
{{- join " " $proxies -}}
{{- end -}}

{{- define "homing.ringSecret" -}}
{{ .Values.ring.existingSecret | default (printf "%s-ring" (include "homing.fullname" .)) }}
{{- end -}}

{{- define "homing.httpSecret" -}}
{{ .Values.http.existingSecret | default (printf "%s-http" (include "homing.fullname" .)) }}
{{- end -}}

{{/* The Secret with the CA of the backends. Empty: the image's CAs apply, or nothing is verified. */}}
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
