{{- include "quorate.resolve" . -}}
{{- define "quorate.toolSelector" -}}
matchLabels: {{- include "quorate.toolLabels" . | nindent 2 }}
matchExpressions:
  - {key: app.kubernetes.io/component, operator: In, values: [check, prepare, test]}
{{- end }}

{{- define "quorate.egress" -}}
{{- if .Values.networkPolicy.allowExternalEgress -}}
- {}
{{- else -}}
# OpenShift's DNS pods listen on 5353.
- ports:
    {{- range list 53 5353 }}
    - {port: {{ . }}, protocol: UDP}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
- to:
    - podSelector:
        matchLabels: {{- include "quorate.selector" . | nindent 10 }}
{{- with .Values.networkPolicy.extraEgress }}
{{ toYaml . }}
{{- end }}
{{- end }}
{{- end }}

{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  egress: {{- include "quorate.egress" . | nindent 4 }}
  ingress:
    {{- $allowExternal := toString .Values.networkPolicy.allowExternal }}
    {{- $labeled := list (dict "podSelector" (dict "matchLabels" (dict (print (include "quorate.fullname" .) "-client") "true"))) }}
    - ports:
        - port: {{ include "quorate.clientPort" . }}
      {{- if eq $allowExternal "false" }}
      from: {{- toYaml $labeled | nindent 8 }}
      {{- else if ne $allowExternal "true" }}
      from:
        - podSelector: {}
      {{- end }}
    - from:
        {{- range list (include "quorate.releaseLabels" .) (include "quorate.toolLabels" .) | uniq }}
        - podSelector:
            matchLabels: {{- . | nindent 14 }}
        {{- end }}
      ports:
        - port: {{ include "quorate.clientPort" . }}
        {{- range include "quorate.peerPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        - port: 2390
    {{- if .Values.metrics.enabled }}
    - ports:
        - port: {{ include "quorate.metricsPort" . }}
      {{- if eq $allowExternal "false" }}
      from: {{- toYaml $labeled | nindent 8 }}
      {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.extraIngress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- /* The second copy is a hook, because the Jobs of an adoption run before the first exists. */}}
{{- range list (include "quorate.metadata" (list . "-tools")) (include "quorate.hookMetadata" (list . "-hooks" "-30")) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- . | nindent 2 }}
spec:
  podSelector: {{- include "quorate.toolSelector" $ | nindent 4 }}
  policyTypes: [Egress]
  egress: {{- include "quorate.egress" $ | nindent 4 }}
{{- end }}
{{- end }}
