# A pod whose log records survive kill -9, a restart of the container, and the pod itself.
apiVersion: v1
kind: Pod
metadata:
  name: shop
spec:
  # Above close.deadline, so that the application can flush at shutdown.
  terminationGracePeriodSeconds: 30
  securityContext:
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    runAsNonRoot: true
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: shop
      image: registry.example/shop:1
      # Process 1 ignores an unhandled SIGTERM. With -g, worker processes get the signal too.
      command: [tini, -g, --, /app/shop]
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
        - name: LOGDRIVE_SPOOL_BYTES_MAX
          value: "512MiB"
        - name: LOGDRIVE_CLOSE_DEADLINE
          value: "20s"
      resources:
        limits:
          memory: 1Gi
      volumeMounts:
        - name: state
          mountPath: /var/lib/shop
  volumes:
    # It needs room for the spool, and for 25 MiB for each client in each process.
    - name: state
      persistentVolumeClaim:
        claimName: shop-state
