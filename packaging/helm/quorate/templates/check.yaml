{{- include "quorate.resolve" . -}}
{{- define "quorate.check.pod" -}}
{{- $name := include "quorate.fullname" . }}
{{- $installed := include "quorate.installedName" . -}}
containers:
  - name: check
    {{- include "quorate.containerSettings" . | nindent 4 }}
    {{- include "quorate.toolResources" . | nindent 4 }}
    command:
      - bash
      - -c
      - | {{- .Files.Get "files/check.sh" | trim | nindent 8 }}
    env:
      - name: WANTED
        value: {{ include "quorate.identity" . | quote }}
      - name: WANTED_REPLICAS
        value: {{ .Values.replicaCount | quote }}
      {{- if include "quorate.check.hasService" . }}
      - name: WANTED_SERVICE
        value: {{ $name }}-check.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
      - name: RUNNING_SERVICE
        value: {{ include "quorate.domain" . }}
      {{- end }}
      # These are absent in an adoption, and when Argo CD runs this Job before the first installation.
      - name: RUNNING
        valueFrom:
          configMapKeyRef: {name: {{ quote $installed }}, key: identity, optional: true}
      - name: RUNNING_REPLICAS
        valueFrom:
          configMapKeyRef: {name: {{ quote $installed }}, key: replicas, optional: true}
      - name: SIZE
        valueFrom:
          configMapKeyRef: {name: {{ $name }}-size, key: size, optional: true}
{{- end }}

{{- define "quorate.check.hasService" -}}
{{ if and (eq .Values.product "etcd") (not .State.running) }}true{{ end }}
{{- end -}}

# Rejects an upgrade that the running cluster would not survive, before hooks.yaml changes the size. validate.yaml makes
# the same comparisons with a better error, but `helm template` gives it no access to the cluster.
{{ include "quorate.hookJob" (list . "check" "-20") }}
{{- if include "quorate.check.hasService" . }}
---
# Shows the Job whether the chart's selector matches the running pods.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.hookMetadata" (list . "-check" "-30") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: pod, port: 2390}
{{- end }}
