# A service without a persistent volume, whose rolling deploys and crashes lose no records.
# After a kill at its memory limit, the restarted container sends the last lines and an ERROR. Only
# the lines of the last moments may be lost then, and `verify` reports that time as UNKNOWN.
# It logs to the Helm chart's relays, which keep the records while Kafka or the OTLP server is down.
# Its Dockerfile has this line:
#   COPY --from=registry.example/logdrive:0.3.0 /usr/local/bin/logdrive /usr/local/bin/
apiVersion: apps/v1
kind: Deployment
metadata:
  name: shop
spec:
  replicas: 3
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
    spec:
      # The application's shutdown, and then close.deadline.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: shop
          image: registry.example/shop:1
          # Add --errors-only if the application logs through the library.
          command: [logdrive, run, --set=close.deadline=25s, --, /app/shop]
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          env:
            - name: LOGDRIVE_URL
              value: "receivers://logs.monitoring.svc:9092/shop"
            - name: LOGDRIVE_NAME
              value: "shop"
            - name: LOGDRIVE_STATE_DIR
              value: "/var/lib/shop/logs"
            # Python would hold back its prints, and lose them at a crash or a stop.
            - name: PYTHONUNBUFFERED
              value: "1"
          volumeMounts:
            - name: state
              mountPath: /var/lib/shop
      volumes:
        # It takes 25 MiB for each client in each process, and up to 1 GiB of spool for each name.
        # Set no sizeLimit: programs cannot see it, and the kubelet evicts a pod that exceeds it.
        - name: state
          emptyDir: {}
