# A service without a persistent volume, whose rolling deploys lose no records (Kubernetes 1.29+).
# It logs to the Helm chart's relays, which keep the records while Kafka or the OTLP server is down.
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
      # The application's shutdown, and then the sidecar's close.deadline.
      terminationGracePeriodSeconds: 60
      # One user for both containers, so that the sidecar can read the application's records.
      securityContext:
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        runAsNonRoot: true
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: shop
          image: registry.example/shop:1
          # Process 1 ignores an unhandled SIGTERM, and would use up the sidecar's time.
          # With -g, worker processes get the signal too.
          command: [tini, -g, --, /app/shop]
          securityContext: &restricted
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          env:
            # The sidecar needs the same destination and directory, and any login.
            - &url
              name: LOGDRIVE_URL
              value: "receivers://logs.monitoring.svc:9092/shop"
            - &state-dir
              name: LOGDRIVE_STATE_DIR
              value: "/var/lib/shop/logs"
            - name: LOGDRIVE_NAME
              value: "shop"
          volumeMounts:
            - &state-mount
              name: state
              mountPath: /var/lib/shop
      initContainers:
        # Delivers what the application has left, such as the last records of a killed worker.
        - name: logdrive
          # Starts before the application and stops after it.
          restartPolicy: Always
          image: registry.example/logdrive:0.3.0
          args:
            - sidecar
            - --to=$(LOGDRIVE_URL)
            - --drain-on-exit
            - --set=name=shop-sidecar
            - --set=close.deadline=25s
          securityContext: *restricted
          env: [*url, *state-dir]
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 128Mi }
          volumeMounts: [*state-mount]
      volumes:
        # It takes 25 MiB for each client in each process, and up to 1 GiB of spool for each name.
        # Set no sizeLimit: programs cannot see it, and the kubelet evicts a pod that exceeds it.
        - name: state
          emptyDir: {}
