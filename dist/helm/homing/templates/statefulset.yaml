apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "homing.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "homing.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "homing.fullname" . }}-ring
  # A proxy is not ready without the others, so none may wait for its predecessor.
  podManagementPolicy: Parallel
  # Load balancers must have found a new pod before a rollout takes the next one.
  minReadySeconds: {{ .Values.shutdown.delaySeconds }}
  selector:
    matchLabels:
      {{- include "homing.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "homing.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        checksum/config: {{ include "homing.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After the preStop hook Homing needs 5 s for its last clients, and some time to save the state.
      terminationGracePeriodSeconds: {{ add .Values.shutdown.delaySeconds .Values.shutdown.sessionSeconds 20 }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets: {{ toJson . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- range $name := list "nodeSelector" "tolerations" "topologySpreadConstraints" }}
      {{- with get $.Values $name }}
      {{ $name }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity:
        {{- $selector := dict "matchLabels" (include "homing.selector" . | fromYaml) }}
        {{- $sameNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
        {{- if .Values.affinity }}
        {{- toYaml .Values.affinity | nindent 8 }}
        {{- else if eq .Values.antiAffinity "required" }}
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {{ toJson $sameNode }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{ toJson $sameNode }}
        {{- end }}
      containers:
        - name: homing
          {{- with .Values.image }}
          {{- $version := ternary (print "@" .digest) (print ":" (.tag | default $.Chart.AppVersion)) (ne .digest "") }}
          image: {{ print .repository $version | quote }}
          imagePullPolicy: {{ .pullPolicy }}
          {{- end }}
          args: [run]
          env:
            # As --expand-env, but also for the commands of operators in the pod.
            - name: HOMING_EXPAND_ENV
              value: "1"
            - name: NODE_IP
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name, $port := include "homing.publicPorts" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            {{- range $type, $listener := include "homing.internalListeners" . | fromYaml }}
            - {name: {{ $type }}, containerPort: {{ $listener.port }}}
            {{- end }}
            - {name: ring, containerPort: 9090}
            - {name: health, containerPort: 9092}
            - {name: https, containerPort: 8443}
          # Five minutes, for a large user table on a slow volume.
          startupProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          # Not /readyz: a restart does not help a proxy that waits for its ring.
          livenessProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: https, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 2
          lifecycle:
            preStop:
              exec:
                command:
                  - sh
                  - -c
                  # -a: the mounted configuration may be that of the next version already.
                  - |
                    sleep {{ .Values.shutdown.delaySeconds }}
                    homing leave -a /run/homing/admin --gentle {{ .Values.shutdown.sessionSeconds }} --wait
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - {name: config, mountPath: /etc/homing, readOnly: true}
            - {name: state, mountPath: /var/lib/homing}
            - {name: run, mountPath: /run/homing}
            - {name: spool, mountPath: /var/tmp}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap:
                  name: {{ include "homing.fullname" . }}
                  items: [{key: homing.toml, path: homing.toml}]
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
        - name: run
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        - name: spool
          emptyDir: {}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}
