# The backends of the test. Their Service is that of docs/guides/kubernetes.md. $DIRECTORY is the test's own.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: dovecot
spec:
  serviceName: dovecot
  replicas: 2
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: dovecot}
  template:
    metadata:
      labels: {app: dovecot}
    spec:
      automountServiceAccountToken: false
      containers:
        - name: dovecot
          image: dovecot:test
          command:
            - sh
            - -c
            - |
              echo "log_path = /logs/$(hostname).log" | cat /config/dovecot.conf - > /etc/dovecot/dovecot.conf
              exec dovecot -F
          readinessProbe:
            tcpSocket: {port: 143}
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - {name: config, mountPath: /config}
            - {name: tls, mountPath: /tls}
            - {name: mail, mountPath: /srv/mail}
            - {name: logs, mountPath: /logs}
      volumes:
        - {name: config, configMap: {name: dovecot}}
        - {name: tls, secret: {secretName: dovecot-tls}}
        - {name: mail, hostPath: {path: $DIRECTORY/mail}}
        - {name: logs, hostPath: {path: $DIRECTORY/dovecot}}
