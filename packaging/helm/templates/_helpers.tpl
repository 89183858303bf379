{{/* Each takes a dictionary of the `root` context, the `component` and its `values`. */}}

{{- define "logdrive.selector" -}}
app.kubernetes.io/name: logdrive
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "logdrive.metadata" -}}
name: {{ .root.Release.Name }}-{{ .component }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- include "logdrive.selector" . | nindent 2 }}
{{- end }}

{{- define "logdrive.serviceAccount" -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "logdrive.metadata" . | nindent 2 }}
  annotations: {{ include "logdrive.texts" (.values.serviceAccount).annotations }}
{{- end }}

{{- define "logdrive.podMetadata" -}}
{{- $labels := include "logdrive.texts" .values.podLabels | fromJson }}
{{- $annotations := include "logdrive.texts" .values.podAnnotations | fromJson }}
{{- if include "logdrive.isOn" (.root.Values.metrics).annotations }}
{{- $annotations = merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9598") }}
{{- end -}}
labels: {{ toJson (merge (include "logdrive.selector" . | fromYaml) $labels) }}
annotations: {{ toJson $annotations }}
{{- end }}

{{- define "logdrive.pod" -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .root.Values.image.pullSecrets }}
priorityClassName: {{ .values.priorityClassName | quote }}
nodeSelector: {{ toJson .values.nodeSelector }}
tolerations: {{ toJson .values.tolerations }}
{{- with .values.affinity }}
affinity: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "logdrive.container" -}}
{{- $image := .root.Values.image -}}
{{- $repository := required "set image.repository to where you have pushed the image" $image.repository -}}
image: "{{ $repository }}:{{ include "logdrive.text" $image.tag | default .root.Chart.AppVersion }}"
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
  seccompProfile: { type: RuntimeDefault }
resources: {{ toJson .values.resources }}
{{- with .values.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
# Recovery after a crash can take minutes on a slow volume.
startupProbe:
  httpGet: { path: /live, port: metrics }
  periodSeconds: 2
  failureThreshold: 300
livenessProbe:
  httpGet: { path: /live, port: metrics }
  timeoutSeconds: 5
readinessProbe:
  httpGet: { path: /ready, port: metrics }
  timeoutSeconds: 5
{{- end }}

{{/* Takes the values of `receiver` instead. */}}
{{- define "logdrive.keepBytes" -}}
{{- if .keepBytes }}
{{- include "logdrive.text" .keepBytes }}
{{- else if regexMatch "^[0-9]+Gi$" (toString .storage) }}
{{- div (mul (trimSuffix "Gi" .storage) 1024 4) 5 }}MiB
{{- else }}
{{- fail "set receiver.keepBytes, or give receiver.storage in Gi" }}
{{- end }}
{{- end }}

{{/* Takes nothing. These nodes have no host paths, so a DaemonSet's pod would stay pending. */}}
{{- define "logdrive.withoutVirtualNodes" -}}
nodeAffinity:
  requiredDuringSchedulingIgnoredDuringExecution:
    nodeSelectorTerms:
      - matchExpressions:
          - { key: eks.amazonaws.com/compute-type, operator: NotIn, values: [fargate] }
          - { key: type, operator: NotIn, values: [virtual-kubelet] }
{{- end }}
