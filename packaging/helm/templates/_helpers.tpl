{{/* Each takes a dictionary of the `root` context and the `component`: sidecar, receiver or verify. */}}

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

{{- define "logdrive.pod" -}}
{{- $values := get .root.Values .component -}}
enableServiceLinks: false
imagePullSecrets: {{ toJson .root.Values.image.pullSecrets }}
priorityClassName: {{ $values.priorityClassName | quote }}
nodeSelector: {{ toJson $values.nodeSelector }}
tolerations: {{ toJson $values.tolerations }}
{{- end }}

{{- define "logdrive.container" -}}
{{- $image := .root.Values.image -}}
{{- $repository := required "set image.repository to where you have pushed the image" $image.repository -}}
image: "{{ $repository }}:{{ $image.tag | default .root.Chart.AppVersion }}"
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
  seccompProfile: { type: RuntimeDefault }
resources: {{ toJson (get .root.Values .component).resources }}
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
{{- .keepBytes }}
{{- else if regexMatch "^[0-9]+Gi$" (toString .storage) }}
{{- div (mul (trimSuffix "Gi" .storage) 1024 4) 5 }}MiB
{{- else }}
{{- fail "set receiver.keepBytes, or give receiver.storage in Gi" }}
{{- end }}
{{- end }}
