{{- include "quorate.resolve" . -}}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
---
# Scrapes the headless Service, which also has the pods that are not ready.
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "quorate.metadata" (list $ "" .labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "quorate.selector" $ | nindent 6 }}
      quorate/service: headless
  endpoints:
    - port: metrics
      interval: {{ .interval }}
      relabelings:
        - action: replace
          targetLabel: job
          replacement: {{ include "quorate.job" $ | quote }}
        # A pod keeps its name, but not its address.
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_name]
          targetLabel: instance
{{- end }}
{{- end }}
{{- with .Values.metrics.prometheusRule }}
{{- if .enabled }}
---
# The rules select only this release, so that two releases do not report each other's alerts.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "quorate.metadata" (list $ "" .labels) | nindent 2 }}
spec:
  {{- $anyJob := printf "job=~\".*%s.*\"" $.Values.product }}
  {{- $ownJob := printf "job=\"%s\",namespace=\"%s\"" (include "quorate.job" $) $.Release.Namespace }}
  {{- $.Files.Get (printf "files/%s-alerts.yml" $.Values.product) | replace $anyJob $ownJob | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.metrics.dashboard }}
{{- if .enabled }}
{{- $file := printf "files/%s-dashboard.json" $.Values.product }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list $ "-dashboard" .labels) | nindent 2 }}
data:
  quorate-{{ $.Values.product }}.json: {{ $.Files.Get $file | required (print "the chart lacks " $file) | toJson }}
{{- end }}
{{- end }}
