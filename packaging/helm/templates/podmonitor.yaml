{{- $hasOperator := .Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor" }}
{{- if and $hasOperator (include "logdrive.isOn" (.Values.metrics).podMonitor) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}-logdrive-pods
  namespace: {{ .Release.Namespace | quote }}
  labels: {{ include "logdrive.texts" (.Values.metrics).podMonitorLabels }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: logdrive
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  podMetricsEndpoints:
    - port: metrics
{{- end }}
