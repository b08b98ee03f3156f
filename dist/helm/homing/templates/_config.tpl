{{/* The configuration file, without director_servers. A change of this text restarts the proxies. */}}
{{- define "homing.config" -}}
{{- range $name, $value := include "homing.settings" . | fromJson -}}
{{ $name }} = {{ toJson $value }}
{{ end }}
[[listener]]
type = "ring"

[[listener]]
type = "health"
{{- range $type, $enabled := .Values.protocols }}
{{- if $enabled }}

[[listener]]
type = {{ quote $type }}
{{- if $.Values.proxyProtocol.trustedNetworks }}
haproxy = true
{{- end }}
{{- end }}
{{- end }}
{{- $listeners := include "homing.internalListeners" . | fromYaml }}
{{- $_ := set $listeners "http" (dict "port" 8443 "allow" (concat .Values.http.allow (list "${NODE_IP}" "127.0.0.1"))) }}
{{- range $type, $listener := $listeners }}
{{- range $wildcard := ternary (list "*" "[::]") (list "*") $.Values.ipv6 }}

[[listener]]
type = {{ quote $type }}
address = "{{ $wildcard }}:{{ $listener.port }}"
allow = {{ toJson $listener.allow }}
{{- if and (eq $type "doveadm") $.Values.tls.secretName }}
ssl = true
{{- end }}
{{- end }}
{{- end }}
{{- if (.Values.storageCheck).user }}
{{- include "homing.healthChecks" . }}
{{- end }}
{{- with .Values.extraConfig }}

{{ . }}
{{- end }}
{{- end -}}

{{/* The storage check. A table replaces the default checks, so these are written out, unless extraConfig has its own. */}}
{{- define "homing.healthChecks" -}}
{{- $settings := include "homing.settings" . | fromJson -}}
{{- $protocols := .Values.protocols -}}
{{- if not (regexMatch "(?m)^\\s*\\[\\[\\s*health_check" .Values.extraConfig) }}
{{- range $type, $enabled := $protocols }}
{{- if $enabled }}

{{ include "homing.healthCheck" (dict "protocol" $type "settings" $settings) }}
{{- if and (eq $type "submission") (or $protocols.imap $protocols.pop3) }}
failover = false
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $type := ternary "pop3" "imap" (and (not $protocols.imap) (not (empty $protocols.pop3))) }}
{{- with .Values.storageCheck }}

{{ include "homing.healthCheck" (dict "protocol" $type "settings" $settings "needsTls" (not .plaintext)) }}
name = "storage"
interval = "20 s"
timeout = "20 s"
user = {{ toJson .user }}
password_file = "/etc/homing/health/password"
failover = {{ .failover | default false }}
{{- end }}
{{- end -}}

{{/* The beginning of a table that reaches the backends as logins do. */}}
{{- define "homing.healthCheck" -}}
{{- $port := get .settings (print .protocol "_backend_port") | int -}}
{{- $mode := .settings.mail_backend_tls | default "auto" -}}
{{- $ca := .settings.ssl_client_ca_file -}}
[[health_check]]
protocol = {{ quote .protocol }}
{{- with $port }}
port = {{ . }}
{{- end }}
{{- if and (ne $mode "none") (or .needsTls (and $ca (not .settings.mail_backends_without_tls))) }}
{{- $isImplicit := or (eq $mode "implicit") (and (eq $mode "auto") (has $port (list 465 993 995))) }}
tls = {{ ternary "yes" "starttls" $isImplicit | quote }}
{{- end }}
{{- end -}}

{{/* The settings outside tables, as JSON. */}}
{{- define "homing.settings" -}}
{{- $backends := .Values.backends -}}
{{- $servers := $backends.servers -}}
{{- if $backends.service -}}
{{- $namespace := $backends.namespace | default .Release.Namespace -}}
{{- $records := printf "srv:_%s._tcp.%s.%s.svc.%s." $backends.portName $backends.service $namespace .Values.clusterDomain -}}
{{- $servers = prepend $servers $records -}}
{{- end -}}
{{- $settings := dict
  "director_mail_servers" $servers
  "director_fencing" .Values.fencing
  "director_ring_secret_file" "/etc/homing/ring/secret"
  "state_path" "/var/lib/homing/state/state"
  "http_tokens" "/etc/homing/http/tokens"
  "http_tls_cert" "/etc/homing/http/tls.crt"
  "http_tls_key" "/etc/homing/http/tls.key"
-}}
{{- /* The targets of SRV records join without this setting. */ -}}
{{- if or $backends.servers (.Values.settings).backends (.Values.settings).director_mail_servers -}}
{{- $_ := set $settings "backend_auto_add" true -}}
{{- end -}}
{{- if .Values.tls.secretName -}}
{{- $_ := set $settings "ssl_server_cert_file" "/etc/homing/tls/tls.crt" -}}
{{- $_ := set $settings "ssl_server_key_file" "/etc/homing/tls/tls.key" -}}
{{- end -}}
{{- if include "homing.backendCaSecret" . -}}
{{- $_ := set $settings "ssl_client_ca_file" "/etc/homing/backend-ca/ca.crt" -}}
{{- end -}}
{{- with $backends.tls.name -}}
{{- $_ := set $settings "mail_backend_tls_name" . -}}
{{- end -}}
{{- with .Values.proxyProtocol.trustedNetworks -}}
{{- $_ := set $settings "haproxy_trusted_networks" . -}}
{{- end -}}
{{- if .Values.doveadm.passwordSecret -}}
{{- $_ := set $settings "doveadm_password_file" "/etc/homing/doveadm/password" -}}
{{- $_ := set $settings "doveadm_backend_port" .Values.doveadm.port -}}
{{- end -}}
{{- if (.Values.fenceCommand).script -}}
{{- $_ := set $settings "health_fence_command" "/etc/homing/fence-command" -}}
{{- end -}}
{{- if (.Values.settings).backends -}}
{{- $_ := unset $settings "director_mail_servers" -}}
{{- end -}}
{{- range $name, $value := .Values.settings -}}
{{- $_ := set $settings $name $value -}}
{{- end -}}
{{- /* A CA among the settings is meant, whatever verify says. */ -}}
{{- if not (or $backends.tls.verify $settings.ssl_client_ca_file $settings.ssl_client_ca_dir) -}}
{{- if eq ($settings.mail_backend_tls | default "auto") "auto" -}}
{{- $_ := set $settings "mail_backends_without_tls" (list "0.0.0.0/0" "::/0") -}}
{{- else -}}
{{- $_ := set $settings "ssl_client_require_valid_cert" false -}}
{{- end -}}
{{- end -}}
{{- toJson $settings -}}
{{- end -}}
