{{- range $user := include "logdrive.users" . | fromJsonArray }}
{{- if not (include "logdrive.existingSecret" (list $ $user)) }}
{{- $component := printf "%s-login" $user }}
{{- $installed := lookup "v1" "Secret" $.Release.Namespace (printf "%s-%s" $.Release.Name $component) }}
{{- $password := dig "data" "password" "" $installed | b64dec | default (randAlphaNum 32) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "logdrive.metadata" (dict "root" $ "component" $component) | nindent 2 }}
data:
  password: {{ b64enc $password }}
  users: {{ printf "%s:%s\n" $user $password | b64enc }}
{{- end }}
{{- end }}
