{{/* Rejects values that the schema cannot judge, or whose remedy it cannot name. */}}
{{- define "homing.checkValues" -}}
{{- if not (or .Values.backends.service .Values.backends.servers) -}}
{{- fail "no backends: set backends.service to the name of their headless Service, or list them in backends.servers" -}}
{{- end -}}
{{- if not (include "homing.publicPorts" .) -}}
{{- fail "no protocol for mail clients: enable one in protocols" -}}
{{- end -}}
{{- range $name := list "lmtp" "doveadm" "quotaStatus" -}}
{{- $listener := get $.Values $name -}}
{{- if and $listener.enabled (not $listener.allow) -}}
{{- fail (printf "%s.allow is empty: list the networks of its clients" $name) -}}
{{- end -}}
{{- if and $listener.enabled $.Values.networkPolicy.enabled (not $listener.from) -}}
{{- fail (printf "%s.from is empty, so the NetworkPolicy admits no client: list their pods or namespaces" $name) -}}
{{- end -}}
{{- end -}}
{{- if and (eq .Values.service.type "ClusterIP") .Values.service.nodePorts -}}
{{- fail "a ClusterIP Service has no node ports: set service.type to NodePort or LoadBalancer" -}}
{{- end -}}
{{- range $name, $_ := .Values.service.nodePorts -}}
{{- if not (hasKey (include "homing.publicPorts" $ | fromYaml) $name) -}}
{{- fail (printf "service.nodePorts.%s is for a protocol that is off: enable it in protocols" $name) -}}
{{- end -}}
{{- end -}}
{{- $isChecked := and (eq .Values.service.type "LoadBalancer") (eq .Values.service.externalTrafficPolicy "Local") -}}
{{- if and .Values.service.healthCheckNodePort (not $isChecked) -}}
{{- fail "service.healthCheckNodePort needs service.type LoadBalancer and service.externalTrafficPolicy Local" -}}
{{- end -}}
{{- with (.Values.fenceCommand).script -}}
{{- if not (hasPrefix "#!" .) -}}
{{- fail "fenceCommand.script names no interpreter: begin it with #!/bin/sh" -}}
{{- end -}}
{{- end -}}
{{- if ne (empty (.Values.storageCheck).user) (empty (.Values.storageCheck).passwordSecret) -}}
{{- fail "storageCheck needs both user and passwordSecret" -}}
{{- end -}}
{{- if and .Values.doveadm.enabled (not .Values.doveadm.passwordSecret) -}}
{{- fail "doveadm needs a password: set doveadm.passwordSecret" -}}
{{- end -}}
{{- if and .Values.serviceMonitor.enabled .Values.networkPolicy.enabled (not .Values.http.from) -}}
{{- fail "http.from is empty, so the NetworkPolicy does not admit Prometheus: list its pods or its namespace" -}}
{{- end -}}
{{- end -}}

{{/*
The voters of the ring change one at a time, so that the old and the new majority overlap. The ConfigMap has the number
of the last release, which the StatefulSet may not have after a manual change.
*/}}
{{- define "homing.checkReplicas" -}}
{{- $name := include "homing.fullname" . -}}
{{- $wanted := int .Values.replicas -}}
{{- $config := lookup "v1" "ConfigMap" .Release.Namespace $name -}}
{{- $installed := dig "data" "replicas" $wanted $config | int -}}
{{- if gt (max (sub $wanted $installed) (sub $installed $wanted)) 1 -}}
{{- fail (printf "replicas cannot go from %d to %d: change it by one at a time (docs/guides/kubernetes.md, Scaling the proxies)" $installed $wanted) -}}
{{- end -}}
{{- if gt $wanted $installed -}}
{{- $ready := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "readyReplicas" 0 | int -}}
{{- if lt $ready $installed -}}
{{- fail (printf "only %d of %d proxies are ready: add another when all have joined the ring (docs/guides/kubernetes.md, Scaling the proxies)" $ready $installed) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
The volumes outlast `helm uninstall`, and have the voters. Three proxies of five voters would serve until one stops.
24 is the largest number of replicas.
*/}}
{{- define "homing.checkVolumes" -}}
{{- $name := include "homing.fullname" . -}}
{{- if and .Values.fencing (not (lookup "v1" "ConfigMap" .Release.Namespace $name)) -}}
{{- $wanted := int .Values.replicas -}}
{{- $former := 0 -}}
{{- $kept := list -}}
{{- $surplus := list -}}
{{- range $ordinal := until 24 -}}
{{- $claim := printf "state-%s-%d" $name $ordinal -}}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace $claim -}}
{{- $former = add1 $ordinal -}}
{{- if lt $ordinal $wanted }}{{ $kept = append $kept $claim }}{{ else }}{{ $surplus = append $surplus $claim }}{{ end -}}
{{- end -}}
{{- end -}}
{{- if and $kept $surplus -}}
{{- $delete := printf "kubectl -n %s delete pvc" .Release.Namespace -}}
{{- list
  (printf "replicas is %d, but the volumes are those of %d proxies. The missing ones would still count as voters, so one eviction could stop all logins." $wanted $former)
  (printf "To keep the state: install with --set replicas=%d, and remove one proxy at a time (docs/guides/kubernetes.md, Scaling the proxies)." $former)
  (printf "If `homing proxy remove` has removed them already: %s %s" $delete (join " " $surplus))
  (printf "To start anew, and lose users' places, home records, suspensions and bans: %s %s" $delete (concat $kept $surplus | join " "))
  | join "\n" | fail
-}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* All revisions share the list of the proxies, so a wrong domain in it would reach the healthy pods. */}}
{{- define "homing.checkDomain" -}}
{{- $name := include "homing.fullname" . -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace $name | dig "data" "proxies" "" -}}
{{- $ready := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "readyReplicas" 0 | int -}}
{{- if and .Values.fencing $installed $ready (not (contains (printf ".%s.:" (include "homing.ringDomain" .)) $installed)) -}}
{{- fail (printf "clusterDomain cannot change, since the voters are known by their names: keep that of %s" (splitList " " $installed | first)) -}}
{{- end -}}
{{- end -}}

{{/* Rejects objects that exist, and with which no login could work. Missing ones may still be installed later. */}}
{{- define "homing.checkBackends" -}}
{{- $backends := .Values.backends -}}
{{- if $backends.service -}}
{{- with lookup "v1" "Service" ($backends.namespace | default .Release.Namespace) $backends.service -}}
{{- if ne (dig "spec" "clusterIP" "" .) "None" -}}
{{- fail (printf "the Service %s is not headless, so it hides the backends: set backends.service to one with clusterIP: None" $backends.service) -}}
{{- end -}}
{{- $names := list -}}
{{- range .spec.ports }}{{ $names = append $names .name }}{{ end -}}
{{- if not (has $backends.portName $names) -}}
{{- fail (printf "the Service %s has no port named %s: name one so, or set backends.portName" $backends.service $backends.portName) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- with include "homing.backendCaSecret" . -}}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace . -}}
{{- if and $secret (not (dig "data" "ca.crt" "" $secret)) -}}
{{- fail (printf "the Secret %s has no ca.crt to verify the backends: set backends.tls.caSecret, or backends.tls.verify to false" .) -}}
{{- end -}}
{{- end -}}
{{- end -}}
