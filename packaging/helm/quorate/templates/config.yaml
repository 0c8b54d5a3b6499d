{{- include "quorate.resolve" . -}}
# What is installed. Unlike the size, it changes only after the hooks have accepted an upgrade.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- set (include "quorate.metadata" (list . "") | fromYaml) "name" (include "quorate.installedName" .) | toYaml | nindent 2 }}
data:
  format: "2"
  identity: {{ include "quorate.identity" . | quote }}
  {{- with .Values.replicaCount }}
  replicas: {{ quote . }}
  {{- end }}
  {{- with .State.inherited }}
  inherited: | {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .State.ignored }}
  ignored: | {{- join "\n" . | nindent 4 }}
  {{- end }}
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
{{- if and .Values.auth.rbac.rootPassword (not .Chart.IsRoot) }}
---
# Parent charts read the password from the Secret that Bitnami's chart creates.
apiVersion: v1
kind: Secret
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
type: Opaque
data:
  etcd-root-password: {{ regexReplaceAll "[\r\n]+$" .Values.auth.rbac.rootPassword "" | b64enc | quote }}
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
    {{- .Values.tls.certManager.privateKey | default (dict "algorithm" "ECDSA" "size" 256) | toYaml | nindent 4 }}
    encoding: PKCS8
    rotationPolicy: Always
  usages: [digital signature, server auth, client auth]
  {{- with .Values.tls.certManager.commonName }}
  commonName: {{ quote . }}
  {{- end }}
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
