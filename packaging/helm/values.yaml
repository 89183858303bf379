image:
  # Required: where you have pushed the image, such as registry.example/logdrive.
  repository: ""
  # The default is the chart's version.
  tag: ""
  pullSecrets: []

# Use "[::]" in an IPv6 cluster.
listenAddress: 0.0.0.0

# The DaemonSet. It mounts host paths, so its namespace must allow the `privileged` level.
sidecar:
  enabled: true
  # The destination's URL. The default is the topic `pods` of this release's receivers.
  to: ""
  # The annotations of pods to add to their records.
  includeAnnotations: []
  # The value of --records: lines, traces or a regex.
  records: traces
  # With Docker, pod logs are symbolic links into this directory. Other runtimes can use "".
  dockerLogs: /var/lib/docker/containers
  # Further flags of `logdrive sidecar`, such as --parse=json.
  extraArgs: []
  # For options and credentials, such as a LOGDRIVE_* variable from a Secret.
  env: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 256Mi }
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: { kubernetes.io/os: linux }
  tolerations:
    - operator: Exists

# The StatefulSet, at receivers://RELEASE.NAMESPACE.svc:9092. It meets the `restricted` level.
receiver:
  enabled: true
  replicas: 3
  # Kubernetes does not let an upgrade change the volumes of a StatefulSet.
  storage: 50Gi
  storageClassName: ""
  # An existing ReadWriteMany claim for all receivers, instead of a volume each. It enables `verify`.
  sharedClaim: ""
  # Retention per receiver. The default size is 80% of `storage`.
  keep: 7d
  keepBytes: ""
  # Further flags of `logdrive receive`, such as those for TLS.
  extraArgs: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 1Gi }
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: []

# The Deployment that runs `logdrive verify --watch` on `receiver.sharedClaim`.
verify:
  since: 1h
  # Long enough for the attribute cache of NFS.
  until: 3m
  # After scaling the receivers down, their earlier number.
  directories: 0
  resources:
    requests: { cpu: 100m, memory: 64Mi }
    limits: { memory: 512Mi }
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: []
