{{- if .Values.receiver.enabled }}
{{- $context := dict "root" . "component" "receiver" "values" .Values.receiver }}
{{- $users := include "logdrive.users" . | fromJsonArray }}
{{- if and (has "writer" $users) (include "logdrive.hasFlag" (list .Values.receiver "--sasl-users")) }}
{{- fail "auth.writers conflicts with --sasl-users in receiver.extraArgs: put those users in auth.writerSecret" }}
{{- end }}
{{- if and .Values.receiver.forward (include "logdrive.hasFlag" (list .Values.receiver "--forward" "--forward-ack" "--compress")) }}
{{- fail "receiver.forward conflicts with --forward, --forward-ack and --compress: remove those from receiver.extraArgs" }}
{{- end }}
{{- $hasAccount := or (.Values.receiver.serviceAccount).annotations .Values.receiver.forward }}
{{- if $hasAccount }}
{{ include "logdrive.serviceAccount" $context }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "logdrive.selector" $context | nindent 4 }}
spec:
  # Headless, so that clients see every receiver and balance the load themselves.
  clusterIP: None
  selector: {{- include "logdrive.selector" $context | nindent 4 }}
  ports:
    - { name: logs, port: 9092 }
    - { name: metrics, port: 9598 }
{{- if eq (include "logdrive.verify.source" .) "receivers" }}
{{- range until (int .Values.receiver.replicas) }}
---
# For readers. The clients' Service does not resolve even the name of a pod that is not ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-receiver-{{ . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "logdrive.selector" $context | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-receiver-{{ . }}
  ports:
    - { name: logs, port: 9092 }
{{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "logdrive.selector" $context | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  serviceName: {{ .Release.Name | quote }}
  replicas: {{ .Values.receiver.replicas }}
  podManagementPolicy: Parallel
  # Lets clients find a restarted receiver's new address before the next one stops.
  minReadySeconds: 60
  selector:
    matchLabels: {{- include "logdrive.selector" $context | nindent 6 }}
  {{- with .Values.receiver.updateStrategy }}
  updateStrategy: {{ toJson . }}
  {{- end }}
  template:
    metadata: {{- include "logdrive.podMetadata" $context | nindent 6 }}
    spec:
      {{- include "logdrive.pod" $context | nindent 6 }}
      {{- if $hasAccount }}
      serviceAccountName: {{ .Release.Name }}-receiver
      {{- end }}
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "logdrive.selector" $context | nindent 14 }}
      containers:
        - name: logdrive
          {{- include "logdrive.container" $context | nindent 10 }}
          args:
            - receive
            - --listen={{ .Values.listenAddress }}:9092
            # A volume's root may be world-writable, which a receiver refuses.
            - --dir=/var/lib/logdrive/{{ if .Values.receiver.sharedClaim }}$(POD_NAME){{ else }}data{{ end }}
            {{- if .Values.receiver.forward }}
            - {{ printf "--forward=%s" (include "logdrive.relay.url" .) | quote }}
            # In an outage, a relay stays ready and takes the backlog, which a pod could not keep.
            - --forward-ack=stored
            {{- else if not (include "logdrive.hasRelays" .) }}
            - --keep={{ include "logdrive.text" .Values.receiver.keep }}
            - --keep-bytes={{ include "logdrive.keepBytes" .Values.receiver }}
            {{- end }}
            - --metrics={{ .Values.listenAddress }}:9598
            {{- if and (include "logdrive.isOn" .Values.receiver.compress) (not (include "logdrive.hasRelays" .)) (not (include "logdrive.hasFlag" (list .Values.receiver "--compress"))) }}
            - --compress
            {{- end }}
            {{- if has "reader" $users }}
            - --sasl-readers=/run/logdrive-reader/users
            {{- end }}
            {{- if has "writer" $users }}
            - --sasl-users=/run/logdrive-writer/users
            {{- end }}
            {{- range .Values.receiver.extraArgs }}
            - {{ include "logdrive.text" . | quote }}
            {{- end }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            {{- range .Values.receiver.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: logs, containerPort: 9092 }
            - { name: metrics, containerPort: 9598 }
          volumeMounts:
            - { name: data, mountPath: /var/lib/logdrive }
            {{- range $users }}
            - {{ include "logdrive.userMount" (list $ .) }}
            {{- end }}
            {{- range .Values.receiver.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- range $users }}
        - {{ include "logdrive.userVolume" (list $ .) }}
        {{- end }}
        {{- range .Values.receiver.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
      {{- if .Values.receiver.sharedClaim }}
        - name: data
          persistentVolumeClaim: { claimName: {{ quote .Values.receiver.sharedClaim }} }
      {{- else }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.receiver.storageClassName }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.receiver.storage }} }
      {{- end }}
{{- end }}
