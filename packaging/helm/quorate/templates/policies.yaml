{{- include "quorate.resolve" . -}}
# The pods have no access to the Kubernetes API. The account exists for cloud identities, which backups can use.
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "quorate.metadata" (list . "" dict .Values.serviceAccount.annotations) | nindent 2 }}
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
