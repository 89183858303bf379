{{- $source := include "logdrive.verify.source" . }}
{{- if $source }}
{{- $values := include "logdrive.verify.values" . | fromJson }}
{{- $context := dict "root" . "component" "verify" "values" $values }}
{{- $hasAccount := or ($values.serviceAccount).annotations (eq $source "kafka" "relays" "urls") }}
{{- if $hasAccount }}
{{ include "logdrive.serviceAccount" $context }}
---
{{- end }}
apiVersion: v1
kind: Service
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  selector: {{- include "logdrive.selector" $context | nindent 4 }}
  ports:
    - { name: metrics, port: 9598 }
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "logdrive.metadata" $context | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "logdrive.selector" $context | nindent 6 }}
  template:
    metadata: {{- include "logdrive.podMetadata" $context | nindent 6 }}
    spec:
      {{- include "logdrive.pod" $context | nindent 6 }}
      {{- if $hasAccount }}
      serviceAccountName: {{ .Release.Name }}-verify
      {{- end }}
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        # Only the receivers' user may read their directories.
        runAsUser: 10001
        runAsGroup: 10001
        {{- if ne $source "directories" }}
        # Makes the files of Secrets readable.
        fsGroup: 10001
        {{- end }}
      containers:
        - name: logdrive
          {{- include "logdrive.container" $context | nindent 10 }}
          args:
            - verify
            - --watch
            {{- if ne $source "directories" }}
            # A missing topic or right must not fail the release.
            - --keep-trying
            {{- end }}
            - --since={{ $values.since }}
            - --until={{ $values.until }}
            - --metrics={{ .Values.listenAddress }}:9598
            {{- range $values.extraArgs }}
            - {{ include "logdrive.text" . | quote }}
            {{- end }}
            {{- include "logdrive.verify.arguments" . | trim | nindent 12 }}
          env:
            - { name: NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            {{- range $values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: metrics, containerPort: 9598 }
          volumeMounts:
            {{- if eq $source "directories" }}
            - { name: data, mountPath: /var/lib/logdrive, readOnly: true }
            {{- else if include "logdrive.hasReader" . }}
            - {{ include "logdrive.userMount" (list . "reader") }}
            {{- end }}
            {{- range $values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- if eq $source "directories" }}
        - name: data
          persistentVolumeClaim: { claimName: {{ quote .Values.receiver.sharedClaim }} }
        {{- else if include "logdrive.hasReader" . }}
        - {{ include "logdrive.userVolume" (list . "reader") }}
        {{- end }}
        {{- range $values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
{{- end }}
