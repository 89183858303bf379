{{/* The receivers as relays, with `receiver.forward`. Each takes the root context. */}}

{{/* Not empty if the receivers forward their records, and so cannot be read. */}}
{{- define "logdrive.hasRelays" -}}
{{- if or .Values.receiver.forward (include "logdrive.hasFlag" (list .Values.receiver "--forward")) }}true{{ end }}
{{- end }}

{{- define "logdrive.relay.usesKafka" -}}
{{- if and .Values.receiver.enabled (hasPrefix "kafka" (.Values.receiver.forward | default "")) }}true{{ end }}
{{- end }}

{{/* A relay's watermarks name no log topic, so they would confuse the verifier of another release. */}}
{{- define "logdrive.relay.watermarksTopic" -}}
{{- if include "logdrive.relay.usesKafka" . }}
{{- $parameters := include "logdrive.query" .Values.receiver.forward | fromJson }}
{{- dig "watermarks.topic" (printf "%s-watermarks" .Release.Name) $parameters }}
{{- end }}
{{- end }}

{{/* The value of --forward. The user's own options override these defaults. */}}
{{- define "logdrive.relay.url" -}}
{{- $receiver := .Values.receiver }}
{{- $parameters := include "logdrive.query" $receiver.forward | fromJson }}
{{- $defaults := dict "watermarks.topic" (include "logdrive.relay.watermarksTopic" .) }}
{{- if not (hasKey $parameters "spool.bytes_max") }}
{{- $quota := include "logdrive.keepBytes" $receiver }}
{{- $exceedsMaximum := and (hasSuffix "MiB" $quota) (gt (trimSuffix "MiB" $quota | int) (mul 1024 1024)) }}
{{- $_ := set $defaults "spool.bytes_max" (ternary "1TiB" $quota $exceedsMaximum) }}
{{- end }}
{{- include "logdrive.url" (list $receiver.forward (merge $parameters $defaults) dict) }}
{{- end }}

{{/* The Kafka topics that the relays' clients log to, as JSON. */}}
{{- define "logdrive.relay.topics" -}}
{{- $topics := list (include "logdrive.topic" .Values.receiver.forward) }}
{{- range .Values.verify.topics }}{{ $topics = append $topics (include "logdrive.text" .) }}{{ end }}
{{- if and .Values.sidecar.enabled (include "logdrive.sidecar.usesReceivers" .) }}
{{- $topics = append $topics (include "logdrive.topic" (.Values.sidecar.to | default "") | default "pods") }}
{{- end }}
{{- toJson (uniq (compact $topics)) }}
{{- end }}

{{/* The verifier's URLs for those topics, as a YAML list. */}}
{{- define "logdrive.relay.readerUrls" -}}
{{- $brokers := regexFind "^[^/]+//[^/?]+" .Values.receiver.forward }}
{{- $parameters := dict }}
{{- range $name, $value := include "logdrive.query" (include "logdrive.relay.url" .) | fromJson }}
{{- if not (hasPrefix "spool." $name) }}{{ $_ := set $parameters $name $value }}{{ end }}
{{- end }}
{{- range include "logdrive.relay.topics" . | fromJsonArray }}
- {{ include "logdrive.url" (list (printf "%s/%s" $brokers .) $parameters $.Values.verify.options) | quote }}
{{- else }}
{{- fail "the verifier has no topic to read: end receiver.forward with the services' topic, or set verify.topics" }}
{{- end }}
{{- end }}
