{{/* Each takes a list of the root context and a user of the receivers: reader or writer. */}}

{{- define "logdrive.login" -}}
sasl.mechanism: PLAIN
sasl.username: {{ last . }}
sasl.password_file: /run/logdrive-{{ last . }}/password
{{- if not (hasSuffix "+tls" (include "logdrive.receivers.scheme" (first .))) }}
sasl.insecure_cleartext: "true"
{{- end }}
{{- end }}

{{- define "logdrive.existingSecret" -}}
{{- get ((first .).Values.auth | default dict) (printf "%sSecret" (last .)) | default "" }}
{{- end }}

{{- define "logdrive.userVolume" -}}
{{- $name := include "logdrive.existingSecret" . | default (printf "%s-%s-login" (first .).Release.Name (last .)) -}}
{ name: logdrive-{{ last . }}, secret: { secretName: {{ quote $name }}, defaultMode: 0400 } }
{{- end }}

{{- define "logdrive.userMount" -}}
{ name: logdrive-{{ last . }}, mountPath: /run/logdrive-{{ last . }}, readOnly: true }
{{- end }}

{{/* Takes only the root context. The users that the receivers have, as JSON. */}}
{{- define "logdrive.users" -}}
{{- $users := list }}
{{- if include "logdrive.hasReader" . }}{{ $users = append $users "reader" }}{{ end }}
{{- if and .Values.receiver.enabled (.Values.auth).writers }}{{ $users = append $users "writer" }}{{ end }}
{{- toJson $users }}
{{- end }}
