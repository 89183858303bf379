{{- if .Values.receiver.enabled }}
{{- $context := dict "root" . "component" "receiver" }}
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
  template:
    metadata:
      labels: {{- include "logdrive.selector" $context | nindent 8 }}
      annotations: {{ toJson .Values.receiver.podAnnotations }}
    spec:
      {{- include "logdrive.pod" $context | nindent 6 }}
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
            # Acknowledged records survive the failure of the node.
            - --sync=100ms
            - --keep={{ .Values.receiver.keep }}
            - --keep-bytes={{ include "logdrive.keepBytes" .Values.receiver }}
            - --metrics={{ .Values.listenAddress }}:9598
            {{- range .Values.receiver.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
          ports:
            - { name: logs, containerPort: 9092 }
            - { name: metrics, containerPort: 9598 }
          volumeMounts:
            - { name: data, mountPath: /var/lib/logdrive }
            {{- range .Values.receiver.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      {{- if .Values.receiver.sharedClaim }}
      {{- $data := dict "name" "data" "persistentVolumeClaim" (dict "claimName" .Values.receiver.sharedClaim) }}
      volumes: {{ toJson (append .Values.receiver.extraVolumes $data) }}
      {{- else }}
      volumes: {{ toJson .Values.receiver.extraVolumes }}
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
