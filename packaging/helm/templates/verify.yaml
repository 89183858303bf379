{{- if and .Values.receiver.enabled .Values.receiver.sharedClaim }}
{{- $context := dict "root" . "component" "verify" }}
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logdrive.selector" $context | nindent 6 }}
  template:
    metadata:
      labels: {{- include "logdrive.selector" $context | nindent 8 }}
      annotations: {{ toJson .Values.verify.podAnnotations }}
    spec:
      {{- include "logdrive.pod" $context | nindent 6 }}
      automountServiceAccountToken: false
      # Only the receivers' user may read their directories.
      securityContext: { runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001 }
      containers:
        - name: logdrive
          {{- include "logdrive.container" $context | nindent 10 }}
          args:
            - verify
            - --watch
            - --since={{ .Values.verify.since }}
            - --until={{ .Values.verify.until }}
            - --metrics={{ .Values.listenAddress }}:9598
            {{- range until (int (max .Values.receiver.replicas .Values.verify.directories)) }}
            - /var/lib/logdrive/{{ $.Release.Name }}-receiver-{{ . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 9598 }
          volumeMounts:
            - { name: data, mountPath: /var/lib/logdrive, readOnly: true }
      volumes:
        - name: data
          persistentVolumeClaim: { claimName: {{ quote .Values.receiver.sharedClaim }} }
{{- end }}
