{{/* The metadata of an object that exists during an upgrade. Takes the root context, a suffix for the name, and the weight. */}}
{{- define "quorate.hookMetadata" -}}
{{- $annotations := dict "helm.sh/hook" "pre-upgrade,pre-rollback" "helm.sh/hook-weight" (last .) }}
{{- $_ := set $annotations "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $annotations = merge $annotations ((first .).Values.preUpgradeJob.annotations | default dict) }}
{{- include "quorate.metadata" (list (first .) (index . 1) dict $annotations) }}
{{- end }}

{{/*
  A hook's Job. Takes the root context, the component and the weight; the template "quorate.COMPONENT.pod" has the containers.
  A Job's pod is immutable and `kubectl apply` deletes nothing, so the name has a hash of the pod, and the Job expires.
*/}}
{{- define "quorate.hookJob" -}}
{{- $component := index . 1 }}
{{- $ := first . }}
{{- $podMetadata := include "quorate.toolMetadata" (list $ $component) }}
{{- $pod := print (include "quorate.podSettings" $) "\n" (include (printf "quorate.%s.pod" $component) $) }}
{{- $name := printf "%s-%s-%s" (include "quorate.fullname" $ | trunc 46) $component (print $podMetadata $pod | sha256sum | trunc 8) }}
{{- $metadata := set (include "quorate.hookMetadata" . | fromYaml) "name" $name }}
{{- $_ := set $metadata.labels "app.kubernetes.io/component" $component -}}
apiVersion: batch/v1
kind: Job
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600
  template:
    metadata: {{- $podMetadata | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- $pod | nindent 6 }}
{{- end }}

{{/*
  The labels and annotations of a hook's or the test's pod. Takes the root context and the component.
  A sidecar keeps such a pod from ending, so it inherits the members' opt-out from injection, but not their opt-in.
*/}}
{{- define "quorate.toolMetadata" -}}
{{- $ := first . }}
{{- $v := $.Values }}
{{- $optOuts := list "false" "disabled" }}
{{- $labels := dict }}
{{- range $key, $value := merge (dict) $v.podLabels $v.commonLabels }}
{{- if or (not (regexMatch `inject|^istio\.io/rev$` $key)) (has $value $optOuts) }}{{ $_ := set $labels $key $value }}{{ end }}
{{- end }}
{{- $annotations := dict }}
{{- range $key, $value := $v.podAnnotations }}
{{- if and (contains "inject" $key) (has $value $optOuts) }}{{ $_ := set $annotations $key $value }}{{ end }}
{{- end }}
{{- $own := set (include "quorate.toolLabels" $ | fromYaml) "app.kubernetes.io/component" (last .) -}}
labels: {{- merge $own ($v.preUpgradeJob.podLabels | default dict) $labels | toYaml | nindent 2 }}
{{- with merge (dict) ($v.preUpgradeJob.podAnnotations | default dict) $annotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
