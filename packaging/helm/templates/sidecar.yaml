{{- if .Values.sidecar.enabled }}
{{- $context := dict "root" . "component" "sidecar" }}
{{- if not (or .Values.sidecar.to .Values.receiver.enabled) }}
{{- fail "the sidecar has no destination: set sidecar.to, or enable the receivers" }}
{{- end }}
{{- $receivers := printf "receivers://%s.%s.svc:9092/pods" .Release.Name .Release.Namespace }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logdrive.selector" $context | nindent 6 }}
  template:
    metadata:
      labels: {{- include "logdrive.selector" $context | nindent 8 }}
      annotations: {{ toJson .Values.sidecar.podAnnotations }}
    spec:
      {{- include "logdrive.pod" $context | nindent 6 }}
      serviceAccountName: {{ .Release.Name }}-sidecar
      # The log files belong to root.
      securityContext: { runAsUser: 0, runAsGroup: 0 }
      containers:
        - name: logdrive
          {{- include "logdrive.container" $context | nindent 10 }}
          args:
            - sidecar
            - {{ printf "--to=%s" (.Values.sidecar.to | default $receivers) | quote }}
            - --tail=/var/log/pods/*/*/*.log
            # On a new node, other pods start first. A restart resumes at the checkpoints.
            - --start=beginning
            - {{ printf "--records=%s" .Values.sidecar.records | quote }}
            - --spool=/var/lib/logdrive
            - --set=attributes=host:$(NODE_NAME)
            - --metrics={{ .Values.listenAddress }}:9598
            - --kubernetes-node=$(NODE_NAME)
            {{- range .Values.sidecar.includeAnnotations }}
            - {{ printf "--kubernetes-annotation=%s" . | quote }}
            {{- end }}
            {{- range .Values.sidecar.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: { fieldPath: spec.nodeName }
            {{- range .Values.sidecar.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 9598 }
          volumeMounts:
            - { name: logs, mountPath: /var/log/pods, readOnly: true }
            - { name: state, mountPath: /var/lib/logdrive }
            {{- if .Values.sidecar.dockerLogs }}
            - { name: docker, mountPath: {{ quote .Values.sidecar.dockerLogs }}, readOnly: true }
            {{- end }}
            {{- range .Values.sidecar.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: logs
          hostPath: { path: /var/log/pods }
        # The checkpoints and the spool stay on the node, for the next pod.
        - name: state
          hostPath:
            path: /var/lib/logdrive-node/{{ .Release.Namespace }}/{{ .Release.Name }}
            type: DirectoryOrCreate
        {{- if .Values.sidecar.dockerLogs }}
        - name: docker
          hostPath: { path: {{ quote .Values.sidecar.dockerLogs }} }
        {{- end }}
        {{- range .Values.sidecar.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
