{{/* Names, labels and ports. They equal those of Bitnami's charts, so that `helm upgrade` can adopt a release of those. */}}

{{- define "quorate.name" -}}
{{ .Values.nameOverride | default .Values.product }}
{{- end }}

{{- define "quorate.fullname" -}}
{{- $release := .Release.Name | replace "." "-" }}
{{- if .Values.fullnameOverride }}
{{- .Values.fullnameOverride }}
{{- else if contains (include "quorate.name" .) $release }}
{{- $release }}
{{- else }}
{{- printf "%s-%s" $release (include "quorate.name" .) }}
{{- end }}
{{- end }}

{{/* The DNS name of the client Service. */}}
{{- define "quorate.host" -}}
{{ include "quorate.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The DNS name of the headless Service. A member is <pod>.<domain>. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "quorate.scheme" -}}
{{ ternary "https" "http" .Values.tls.enabled }}
{{- end }}

{{- define "quorate.clientPort" -}}
{{ include "quorate.givenPort" (list . .Values.containerPorts) | default (include "quorate.defaultPort" .) }}
{{- end }}

{{- define "quorate.servicePort" -}}
{{ include "quorate.givenPort" (list . .Values.service.ports) | default (include "quorate.defaultPort" .) }}
{{- end }}

{{/* The client port in a map of ports, if any. Takes the root context and the map. */}}
{{- define "quorate.givenPort" -}}
{{ with or (and (first .).Values.tls.enabled (last .).tls) (last .).client }}{{ int . }}{{ end }}
{{- end }}

{{- define "quorate.defaultPort" -}}
{{ if eq .Values.product "etcd" }}2379{{ else if .Values.tls.enabled }}3181{{ else }}2181{{ end }}
{{- end }}

{{- define "quorate.metricsPort" -}}
{{ if eq .Values.product "etcd" }}2381{{ else }}9141{{ end }}
{{- end }}

{{/* The ports between members, by name. */}}
{{- define "quorate.peerPorts" -}}
{{- if eq .Values.product "etcd" }}
peer: 2380
{{- else }}
follower: 2888
election: 3888
{{- end }}
{{- end }}

{{- define "quorate.tlsSecret" -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "quorate.fullname" .)) }}
{{- end }}

{{/* The Prometheus job. It contains the product, by which the dashboards find it. */}}
{{- define "quorate.job" -}}
{{ include "quorate.fullname" . }}{{ if not (contains .Values.product (include "quorate.fullname" .)) }}-{{ .Values.product }}{{ end }}
{{- end }}

{{- define "quorate.image" -}}
{{- $registry := (.Values.global | default dict).imageRegistry | default .Values.image.registry }}
{{- with $registry }}{{ . }}/{{ end }}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "quorate.storageClass" -}}
{{ coalesce (.Values.global).storageClass .Values.persistence.storageClass (.Values.global).defaultStorageClass | default "" }}
{{- end }}

{{- define "quorate.releaseLabels" -}}
app.kubernetes.io/name: {{ include "quorate.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.memberLabels" -}}
{{ include "quorate.releaseLabels" . }}
app.kubernetes.io/component: {{ .Values.product }}
{{- end }}

{{/* Selects the members. A StatefulSet's selector is immutable, and Bitnami's had no component before etcd chart 9. */}}
{{- define "quorate.selector" -}}
{{ include (.Values.adoption.legacySelector | empty | ternary "quorate.memberLabels" "quorate.releaseLabels") . }}
{{- end }}

{{/* The labels of the hooks' and the test's pods, without their component. The members' selector must not match them. */}}
{{- define "quorate.toolLabels" -}}
app.kubernetes.io/name: "{{ include "quorate.name" . }}{{ if .Values.adoption.legacySelector }}-tools{{ end }}"
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* An object's metadata. Takes the root context, a suffix for the name, and optionally labels and annotations. */}}
{{- define "quorate.metadata" -}}
{{- $ := first . }}
{{- $optional := concat (slice . 2) (list dict dict) -}}
name: {{ print (include "quorate.fullname" $) (index . 1) | quote }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- $labels := include "quorate.memberLabels" $ | fromYaml }}
  {{- $_ := set $labels "app.kubernetes.io/managed-by" $.Release.Service }}
  {{- $_ := set $labels "helm.sh/chart" (printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" | trunc 63) }}
  {{- merge $labels (first $optional) $.Values.commonLabels | toYaml | nindent 2 }}
{{- with merge (dict) (index $optional 1) $.Values.commonAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The settings that a running cluster cannot change. */}}
{{- define "quorate.identity" -}}
product={{ .Values.product }} domain={{ include "quorate.domain" . }} tls={{ .Values.tls.enabled }} auth.quorum={{ .Values.auth.quorum.enabled }}
{{- end }}

{{/* The ConfigMap that records what is installed. Its name depends on no value, only on the path from the parent chart. */}}
{{- define "quorate.installedName" -}}
{{- $path := dir .Template.BasePath | splitList "/charts/" | rest | join "-" | default .Chart.Name }}
{{- .Release.Name }}-{{ $path | lower | replace "_" "-" }}-installed
{{- end }}
