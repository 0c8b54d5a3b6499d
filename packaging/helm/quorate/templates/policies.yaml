# The pods have no access to the Kubernetes API. The account exists for cloud identities, which backups can use.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- if .Values.pdb.create }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: {{ include "quorate.clientPort" . }}
        {{- if .Values.metrics.enabled }}
        - port: {{ include "quorate.metricsPort" . }}
        {{- end }}
    - from:
        - podSelector:
            matchLabels: {{- include "quorate.releaseLabels" . | nindent 14 }}
      ports:
        {{- range include "quorate.peerPorts" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
        - port: 2390
{{- end }}
