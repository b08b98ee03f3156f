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
        {{- include "homing.labelsWith" (list . .Values.podLabels) | nindent 8 }}
      annotations:
        {{- include "homing.files" . | nindent 8 }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "homing.podSettings" . | nindent 6 }}
      {{- with include "homing.serviceAccount" . }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      automountServiceAccountToken: {{ (.Values.serviceAccount).automount | default false }}
      # After the preStop hook Homing needs 5 s for its last clients, and some time to save the state.
      terminationGracePeriodSeconds: {{ add .Values.shutdown.delaySeconds .Values.shutdown.sessionSeconds 20 }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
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
          {{- include "homing.containerSettings" . | nindent 10 }}
          args: [run]
          env:
            # Outside the pod's revision, so that scaling restarts no proxy.
            - name: RING_PROXIES
              valueFrom: {configMapKeyRef: {name: {{ include "homing.fullname" . }}, key: proxies}}
            {{- include "homing.env" . | nindent 12 }}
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
                  - |
                    sleep {{ .Values.shutdown.delaySeconds }}
                    homing proxy drain -a /run/homing/admin --force --within {{ .Values.shutdown.sessionSeconds }}s --wait
          volumeMounts:
            {{- include "homing.volumeMounts" . | nindent 12 }}
      volumes:
        {{- include "homing.volumes" . | nindent 8 }}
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
