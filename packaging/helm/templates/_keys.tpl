{{/* The keys of values.yaml by section. Helm lets no template read that file or the schema. */}}
{{- define "logdrive.knownKeys" -}}
{{- $container := "extraArgs, env, envFrom, extraVolumes, extraVolumeMounts, resources" }}
{{- $pod := "serviceAccount, podLabels, podAnnotations, priorityClassName, nodeSelector, tolerations, affinity" -}}
"": [global, enabled, image, listenAddress, auth, metrics, sidecar, receiver, verify]
image.: [repository, tag, pullSecrets]
auth.: [writers, readerSecret, writerSecret]
metrics.: [annotations, podMonitor, podMonitorLabels]
sidecar.: [enabled, to, options, watermarksTopic, serviceNames, includeAnnotations, records, dockerLogs,
  deletedBytesMax, terminationGracePeriodSeconds, createPriorityClass, updateStrategy, {{ $container }}, {{ $pod }}]
receiver.: [enabled, forward, replicas, storage, storageClassName, sharedClaim, keep, keepBytes, compress,
  updateStrategy, {{ $container }}, {{ $pod }}]
verify.: [enabled, since, until, urls, topics, directories, readsUnready, options, {{ $container }}, {{ $pod }}]
sidecar.serviceAccount.: [annotations]
receiver.serviceAccount.: [annotations]
verify.serviceAccount.: [annotations]
{{- end }}

{{/* Takes the root context. The paths of the values that the chart ignores, separated by commas. */}}
{{- define "logdrive.unknownKeys" -}}
{{- $unknown := list }}
{{- range $prefix, $known := include "logdrive.knownKeys" . | fromYaml }}
{{- $section := $.Values }}
{{- range compact (splitList "." $prefix) }}{{ $section = get $section . | default dict }}{{ end }}
{{- range keys $section }}
{{- if not (has . $known) }}{{ $unknown = append $unknown (print $prefix .) }}{{ end }}
{{- end }}
{{- end }}
{{- join ", " (sortAlpha $unknown) }}
{{- end }}
