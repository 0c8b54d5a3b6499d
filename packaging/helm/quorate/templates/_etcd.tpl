{{/* etcd's configuration. `quorate pod` adds the name, the peer URL and the initial cluster. */}}
{{- define "quorate.etcd.env" -}}
{{- $scheme := include "quorate.scheme" . }}
- name: ETCD_DATA_DIR
  value: /bitnami/etcd/data
# A wildcard address also accepts IPv6.
- name: ETCD_LISTEN_CLIENT_URLS
  value: {{ $scheme }}://0.0.0.0:{{ include "quorate.clientPort" . }}
- name: ETCD_LISTEN_PEER_URLS
  value: {{ $scheme }}://0.0.0.0:2380
- name: ETCD_ADVERTISE_CLIENT_URLS
  value: {{ $scheme }}://$(QUORATE_POD_NAME).{{ include "quorate.domain" . }}:{{ include "quorate.clientPort" . }}
- name: ETCD_AUTO_COMPACTION_MODE
  value: {{ .Values.autoCompactionMode }}
- name: ETCD_AUTO_COMPACTION_RETENTION
  value: {{ include "quorate.scalar" .Values.autoCompactionRetention | quote }}
{{- if .Values.metrics.enabled }}
- name: ETCD_LISTEN_METRICS_URLS
  value: http://0.0.0.0:{{ include "quorate.metricsPort" . }}
{{- end }}
{{- if .Values.tls.enabled }}
- name: ETCD_CERT_FILE
  value: /etc/quorate/tls/tls.crt
- name: ETCD_KEY_FILE
  value: /etc/quorate/tls/tls.key
{{- if .Values.tls.clientAuth }}
- name: ETCD_TRUSTED_CA_FILE
  value: /etc/quorate/tls/ca.crt
- name: ETCD_CLIENT_CERT_AUTH
  value: "true"
{{- end }}
- name: ETCD_PEER_CERT_FILE
  value: /etc/quorate/tls/tls.crt
- name: ETCD_PEER_KEY_FILE
  value: /etc/quorate/tls/tls.key
- name: ETCD_PEER_TRUSTED_CA_FILE
  value: /etc/quorate/tls/ca.crt
- name: ETCD_PEER_CLIENT_CERT_AUTH
  value: "true"
# The members share a certificate. Requiring a member's name in it keeps out the CA's other certificates, without
# the reverse DNS lookup that checking a peer's address would need.
- name: ETCD_PEER_CERT_ALLOWED_HOSTNAME
  value: {{ include "quorate.fullname" . }}-0.{{ include "quorate.domain" . }}
- name: ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION
  value: "true"
{{- end }}
{{- if .Values.auth.rbac.create }}
- name: QUORATE_POD_ROOT_PASSWORD_FILE
  value: /etc/quorate/auth/root-password
{{- end }}
{{- with .Values.auth.token }}
{{- if .privateKey.existingSecret }}
- name: ETCD_AUTH_TOKEN
  value: jwt,priv-key=/etc/quorate/auth/token-key,sign-method={{ .signMethod }},ttl={{ .ttl }}
{{- end }}
{{- end }}
{{- if .Values.backup.url }}
- name: ETCD_BACKUP_URL
  value: {{ include "quorate.literal" .Values.backup.url }}
- name: ETCD_BACKUP_RETENTION
  value: {{ .Values.backup.retention }}
{{- end }}
{{- $inherited := .State.inherited.env | default dict }}
{{- range .Values.extraEnvVars }}{{ $inherited = omit $inherited .name }}{{ end }}
{{- range $name, $value := $inherited }}
- name: {{ $name }}
  value: {{ quote $value }}
{{- end }}
{{- end }}

{{/* etcdctl with the flags that it needs in one of the release's pods, except for the user. */}}
{{- define "quorate.etcd.client" -}}
etcdctl --endpoints {{ include "quorate.scheme" . }}://{{ include "quorate.host" . }}:{{ include "quorate.servicePort" . }}
{{- if .Values.tls.enabled }} --cacert /etc/quorate/tls/ca.crt{{ end }}
{{- if .Values.tls.clientAuth }} --cert /etc/quorate/tls/tls.crt --key /etc/quorate/tls/tls.key{{ end }}
{{- end }}
