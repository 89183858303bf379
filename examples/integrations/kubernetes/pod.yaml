# An application that writes log files, with a native sidecar container (Kubernetes 1.29+).
apiVersion: v1
kind: Pod
metadata:
  name: shop
spec:
  # The application's shutdown, then up to close.deadline each for reading and for delivery.
  terminationGracePeriodSeconds: 60
  # One user for both containers, so that the sidecar can read the files.
  securityContext:
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    runAsNonRoot: true
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: shop
      image: registry.example/shop:1
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - name: logs
          mountPath: /var/log/shop
  initContainers:
    - name: logdrive
      # Starts before the application and stops after it.
      restartPolicy: Always
      image: registry.example/logdrive:0.3.0
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      args:
        - sidecar
        - --to=receivers://logs.monitoring.svc:9092/shop
        - --tail=/var/log/shop/*.log
        # The default endpoints of OpenTelemetry SDKs.
        - --otlp=127.0.0.1:4317
        - --otlp=127.0.0.1:4318
        - --spool=/var/lib/logdrive
        # The volumes are deleted with the pod, so there is no next run.
        - --drain-on-exit
        - --set=close.deadline=15s
        - --set=attributes=pod:$(POD_NAME),node:$(NODE_NAME)
        - --metrics=0.0.0.0:9598
      env:
        - name: POD_NAME
          valueFrom:
            fieldRef: { fieldPath: metadata.name }
        - name: NODE_NAME
          valueFrom:
            fieldRef: { fieldPath: spec.nodeName }
      ports:
        - { name: metrics, containerPort: 9598 }
      # Holds the application back until the listeners are up. A readiness probe would take the
      # whole pod out of service over a logging problem.
      startupProbe:
        httpGet: { path: /ready, port: metrics }
        periodSeconds: 1
        failureThreshold: 60
      livenessProbe:
        httpGet: { path: /live, port: metrics }
      resources:
        limits:
          # Enough for OTLP requests of 64 MiB.
          memory: 256Mi
      volumeMounts:
        - name: logs
          mountPath: /var/log/shop
          readOnly: true
        - name: state
          mountPath: /var/lib/logdrive
  volumes:
    # Both survive a container restart. Set no sizeLimit: the kubelet evicts a pod that exceeds it.
    - name: logs
      emptyDir: {}
    - name: state
      emptyDir: {}
