{{/* A scalar as text. Helm reads a file's numbers as floats, and would print 2.0270101e+07. */}}
{{- define "logdrive.text" -}}
{{- if kindIs "float64" . }}{{ toJson . }}{{ else if not (kindIs "invalid" .) }}{{ . }}{{ end }}
{{- end }}

{{/* A map of scalars as JSON with strings. */}}
{{- define "logdrive.texts" -}}
{{- $texts := dict }}
{{- range $name, $value := . }}{{ $_ := set $texts $name (include "logdrive.text" $value) }}{{ end }}
{{- toJson $texts }}
{{- end }}

{{/* Not empty unless a switch is false. After `--reuse-values`, newer values are absent. */}}
{{- define "logdrive.isOn" -}}
{{- if ne (toString .) "false" }}true{{ end }}
{{- end }}

{{/* Takes a component's values and some flags. Not empty if `extraArgs` has one of them. */}}
{{- define "logdrive.hasFlag" -}}
{{- range (first .).extraArgs }}
{{- if has (splitn "=" 2 (toString .))._0 (rest $) }}true{{ end }}
{{- end }}
{{- end }}

{{/* The topic in a URL's path, if it has one. */}}
{{- define "logdrive.topic" -}}
{{- (splitn "/" 4 (splitn "?" 2 .)._0)._3 | default "" }}
{{- end }}

{{/* The parameters of a URL as JSON, still escaped. */}}
{{- define "logdrive.query" -}}
{{- $parameters := dict }}
{{- range compact (splitList "&" ((splitn "?" 2 .)._1 | default "")) }}
{{- $pair := splitn "=" 2 . }}
{{- $_ := set $parameters $pair._0 $pair._1 }}
{{- end }}
{{- toJson $parameters }}
{{- end }}

{{/* A map of options as JSON of URL parameters. Kubernetes can still expand their $(VARIABLES). */}}
{{- define "logdrive.escaped" -}}
{{- $parameters := dict }}
{{- range $name, $value := . }}
{{- $escaped := include "logdrive.text" $value | urlquery | replace "+" "%20" | replace "%2F" "/" }}
{{- $_ := set $parameters $name (regexReplaceAll "%24%28([A-Za-z0-9_]+)%29" $escaped "$$(${1})") }}
{{- end }}
{{- toJson $parameters }}
{{- end }}

{{/* Takes a URL, the parameters that replace its own, and options that override those. */}}
{{- define "logdrive.url" -}}
{{- $pairs := list }}
{{- range $name, $value := mergeOverwrite (index . 1) (include "logdrive.escaped" (index . 2) | fromJson) }}
{{- if $value }}{{ $pairs = append $pairs (printf "%s=%s" $name $value) }}{{ end }}
{{- end }}
{{- (splitn "?" 2 (first .))._0 }}{{ if $pairs }}?{{ join "&" $pairs }}{{ end }}
{{- end }}
