# The common cases:
#
# - Kafka or OTLP through relays: set `receiver.forward`.
# - Kafka without relays: set `sidecar.to`, `sidecar.watermarksTopic` and `receiver.enabled=false`.
#   Create both topics, and let the verifier read them.
# - OTLP without relays: set `sidecar.to`, `sidecar.serviceNames=true` and `receiver.enabled=false`.
# - The sidecar's login: set `options`, `envFrom`, `extraVolumes` or `serviceAccount` under `sidecar`.
#   The verifier inherits them, but its service account is RELEASE-verify.
# - Writers that must log in: set `auth.writers=true`. The password of `writer` is in the Secret
#   RELEASE-writer-login.
# - Scraping by kube-prometheus-stack: set `metrics.podMonitorLabels.release` to the name of that
#   stack's Helm release.
# - Argo CD or `helm template`, where each rendering would generate other passwords: set
#   `auth.readerSecret` and `auth.writerSecret`.

image:
  # Required: where you have pushed the image, such as registry.example/logdrive.
  repository: ""
  # The default is the chart's version. The image must not be older than the chart.
  tag: ""
  pullSecrets: []

# Use "[::]" in an IPv6 cluster.
listenAddress: 0.0.0.0

# The receivers' users. Only `reader`, which the verifier uses, may read. The chart generates the
# Secrets RELEASE-reader-login and RELEASE-writer-login, and keeps their passwords in upgrades.
auth:
  # Whether clients must log in as `writer`. The sidecar then does.
  writers: false
  # Existing Secrets to use instead, as needed with Argo CD or `helm template`. Each has the keys
  # `password`, and `users` with the line reader:PASSWORD or writer:PASSWORD and any further users.
  readerSecret: ""
  writerSecret: ""

# How Prometheus finds the pods of all three parts.
metrics:
  # The annotations prometheus.io/scrape and prometheus.io/port.
  annotations: true
  # A PodMonitor, if the cluster has the Prometheus Operator.
  podMonitor: true
  # kube-prometheus-stack selects it only by { release: ITS_RELEASE }.
  podMonitorLabels: {}

# The DaemonSet. It mounts host paths, so its namespace must allow the `privileged` level.
sidecar:
  enabled: true
  # The destination's URL. The default is the topic `pods` of this release's receivers.
  to: ""
  # Any client options, such as { sasl.mechanism: SCRAM-SHA-512, spool.bytes_max: 4GiB }.
  options: {}
  # With Kafka, an existing topic for watermarks. The verifier needs it to notice a silent node.
  watermarksTopic: ""
  # Gives each pod a service.name by OpenTelemetry's rules. Set it for an OTLP destination.
  serviceNames: false
  # The annotations of pods to add to their records.
  includeAnnotations: []
  # The value of --records: lines, traces or a regex.
  records: traces
  # The disk space for logs that the kubelet has deleted and the sidecar has not read, as when its
  # spool is full. Beyond it, the oldest are lost. Give a size, or `auto` to keep a fifth of the disk
  # free. With "", they can fill the node's disk.
  deletedBytesMax: auto
  # With Docker, pod logs are symbolic links into this directory. Other runtimes can use "".
  dockerLogs: /var/lib/docker/containers
  # Further flags of `logdrive sidecar`, such as --parse=json.
  extraArgs: []
  # For credentials: variables and files from Secrets.
  env: []
  envFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 256Mi }
  serviceAccount:
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  # A sidecar that is stopped keeps reading while other pods of its node are terminating. It needs
  # the last 12 seconds of this period for its own stop.
  terminationGracePeriodSeconds: 60
  priorityClassName: ""
  # Without that name, creates a class above ordinary pods, so that those are evicted first.
  createPriorityClass: true
  nodeSelector: { kubernetes.io/os: linux }
  tolerations:
    - operator: Exists
  # The default avoids the nodes of Fargate and Virtual Kubelet.
  affinity: {}
  # Without maxSurge: a new pod is not ready until the old one has released the checkpoints.
  updateStrategy: {}

# The StatefulSet, at receivers://RELEASE.NAMESPACE.svc:9092. It meets the `restricted` level.
receiver:
  enabled: true
  # Makes them relays, which keep records on their volumes until this destination has them, such as
  # kafka://broker:9092/shop or otlp://collector:4318. Client options go in the URL. Records keep
  # their topics; the one in a Kafka URL is for the verifier. The default `watermarks.topic` is
  # RELEASE-watermarks.
  forward: ""
  # After scaling down, the removed receivers' records are missing for `verify.since`.
  # Scale relays down only while they have no backlog.
  replicas: 3
  # Kubernetes does not let an upgrade change the volumes of a StatefulSet.
  storage: 50Gi
  storageClassName: ""
  # An existing ReadWriteMany claim for all receivers, instead of a volume each.
  sharedClaim: ""
  # Retention per receiver. The default size is 80% of `storage`. For a relay, that size is the
  # quota of its spool.
  keep: 7d
  keepBytes: ""
  compress: true
  # Further flags of `logdrive receive`, such as those for TLS.
  extraArgs: []
  env: []
  envFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  # The CPU request suits a small cluster. For each 1,000 pods that a replica serves, request one
  # core; the memory is enough for them. See "A relay's capacity" in docs/receivers.md.
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 1Gi }
  serviceAccount:
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: []
  affinity: {}
  updateStrategy: {}

# The Deployment that runs `logdrive verify --watch`, with a status page at RELEASE-verify:9598.
verify:
  enabled: true
  since: 1h
  # Long enough for a sidecar's restart, and for the attribute cache of NFS.
  until: 3m
  # What to read. The default is the Kafka topics of the relays or of the sidecar, or else this
  # release's receivers.
  urls: []
  # With relays to Kafka, the services' topics besides the one in `receiver.forward`.
  topics: []
  # With `receiver.sharedClaim`, after scaling the receivers down: their earlier number.
  directories: 0
  # Also read a receiver that is not ready, as with a full volume. The label `source` of the metrics
  # is then RELEASE-receiver-N.NAMESPACE.svc:9092, and not RELEASE-receiver-N.RELEASE.NAMESPACE.svc:9092.
  readsUnready: false
  # Further flags of `logdrive verify`.
  extraArgs: []
  # Without `urls`, it connects to Kafka, or to receivers with TLS, as the relays or the sidecar do.
  # An option here overrides theirs, "" removes it, and a list that is not empty replaces theirs.
  options: {}
  env: []
  envFrom: []
  extraVolumes: []
  extraVolumeMounts: []
  resources:
    requests: { cpu: 100m, memory: 64Mi }
    limits: { memory: 512Mi }
  serviceAccount:
    annotations: {}
  podLabels: {}
  podAnnotations: {}
  priorityClassName: ""
  nodeSelector: { kubernetes.io/os: linux }
  tolerations: []
  affinity: {}
