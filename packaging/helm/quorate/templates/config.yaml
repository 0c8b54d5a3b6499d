# What is installed. Unlike the size, it changes only after the hooks have accepted an upgrade.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- set (include "quorate.metadata" (list . "") | fromYaml) "name" (include "quorate.installedName" .) | toYaml | nindent 2 }}
data:
  identity: {{ include "quorate.identity" . | quote }}
  replicas: {{ .Values.replicaCount | quote }}
{{- if eq .Values.product "zookeeper" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-config") | nindent 2 }}
data:
  {{- $files := dict "zoo.cfg" (include "quorate.zookeeper.config" .) "jaas.sh" (.Files.Get "files/jaas.sh") }}
  {{- set $files "client.properties" (include "quorate.zookeeper.clientConfig" .) | toYaml | nindent 2 }}
{{- end }}
{{- with include "quorate.passwords" . }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list $ "-auth") | nindent 2 }}
type: Opaque
data: {{- trim . | nindent 2 }}
{{- end }}
{{- if .Values.tls.certManager.issuerRef }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  secretName: {{ include "quorate.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  privateKey:
    algorithm: ECDSA
    size: 256
    encoding: PKCS8
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  # There is no common name, which etcd would take for a user.
  dnsNames:
    {{- $name := include "quorate.fullname" . }}
    - "*.{{ include "quorate.domain" . }}"
    - {{ include "quorate.host" . }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ quote $name }}
    {{- range .Values.tls.certManager.extraDnsNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
