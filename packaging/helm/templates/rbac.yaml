{{- if .Values.sidecar.enabled }}
{{- $context := dict "root" . "component" "sidecar" "values" .Values.sidecar }}
{{- $role := printf "logdrive:%s:%s" .Release.Namespace .Release.Name }}
{{ include "logdrive.serviceAccount" $context }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- include "logdrive.selector" $context | nindent 4 }}
rules:
  # RBAC cannot limit this to one node.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- include "logdrive.selector" $context | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $role }}
subjects:
  - kind: ServiceAccount
    name: {{ .Release.Name }}-sidecar
    namespace: {{ .Release.Namespace | quote }}
{{- end }}
