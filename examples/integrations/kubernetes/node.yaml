# Ships the container logs of each node. Checkpoints and the spool stay on the node, so the next
# pod resumes where this one stopped and --drain-on-exit is not needed.
# It does not use the API server, so it misses what pods still log while their node is removed.
# The chart in packaging/helm waits for those, and also adds pod metadata.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: logdrive
spec:
  selector:
    matchLabels: { app: logdrive }
  template:
    metadata:
      labels: { app: logdrive }
    spec:
      # Above close.deadline, so that the sidecar can flush at shutdown.
      terminationGracePeriodSeconds: 30
      tolerations:
        - operator: Exists
      containers:
        - name: logdrive
          image: registry.example/logdrive:0.3.0
          # Only root may read the files of other users' pods.
          securityContext: { runAsUser: 0 }
          args:
            - sidecar
            - --to=kafka://kafka.logging.svc:9092/pods
            - --tail=/var/log/pods/*/*/*.log
            # In a long outage, the logs that the kubelet deletes must not fill the node's disk.
            - --deleted-bytes-max=auto
            - --spool=/var/lib/logdrive
            - --set=attributes=host:$(NODE_NAME)
            - --metrics=0.0.0.0:9598
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: { fieldPath: spec.nodeName }
          ports:
            - { name: metrics, containerPort: 9598 }
          readinessProbe:
            httpGet: { path: /ready, port: metrics }
          livenessProbe:
            httpGet: { path: /live, port: metrics }
          resources:
            limits:
              memory: 128Mi
          volumeMounts:
            - name: logs
              mountPath: /var/log/pods
              readOnly: true
            # With Docker, the pod logs are symbolic links into this directory.
            - name: docker
              mountPath: /var/lib/docker/containers
              readOnly: true
            - name: state
              mountPath: /var/lib/logdrive
      volumes:
        - name: logs
          hostPath: { path: /var/log/pods }
        - name: docker
          hostPath: { path: /var/lib/docker/containers }
        - name: state
          hostPath: { path: /var/lib/logdrive, type: DirectoryOrCreate }
