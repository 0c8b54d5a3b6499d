{{/* The chart's keys of zoo.cfg. `quorate pod` adds the servers. */}}
{{- define "quorate.zookeeper.defaults" -}}
dataDir: /bitnami/zookeeper/data
tickTime: 2000
initLimit: 10
syncLimit: 5
# The pod's name may not resolve yet, or may still resolve to the previous pod.
quorumListenOnAllIPs: true
4lw.commands.whitelist: srvr,mntr,ruok
autopurge.purgeInterval: {{ int64 .Values.autopurge.purgeInterval }}
autopurge.snapRetainCount: {{ int64 .Values.autopurge.snapRetainCount }}
{{- if .Values.tls.enabled }}
secureClientPort: {{ include "quorate.clientPort" . }}
ssl.clientAuth: {{ ternary "need" "none" .Values.tls.clientAuth }}
sslQuorum: true
{{- range list "ssl" "ssl.quorum" }}
{{ . }}.keyStore.type: PEM
{{ . }}.keyStore.location: /etc/quorate/tls/tls.crt
quorate.{{ . }}.key.file: /etc/quorate/tls/tls.key
{{ . }}.trustStore.type: PEM
{{ . }}.trustStore.location: /etc/quorate/tls/ca.crt
{{- end }}
# The servers share a certificate. Requiring a server's name in it keeps out the CA's other certificates.
quorate.ssl.quorum.allowedHostnames: {{ include "quorate.fullname" . }}-0.{{ include "quorate.domain" . }}
{{- else }}
clientPort: {{ include "quorate.clientPort" . }}
{{- end }}
{{- if .Values.auth.client.enabled }}
authProvider.1: org.apache.zookeeper.server.auth.SASLAuthenticationProvider
sessionRequireClientSASLAuth: true
# These commands do not use SASL, and the default ACL grants them to everyone.
admin.snapshot.enabled: false
admin.restore.enabled: false
{{- end }}
{{- if .Values.auth.quorum.enabled }}
quorum.auth.enableSasl: true
quorum.auth.learnerRequireSasl: true
quorum.auth.serverRequireSasl: true
{{- end }}
{{- if .Values.metrics.enabled }}
metricsProvider.className: org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider
metricsProvider.httpPort: {{ include "quorate.metricsPort" . }}
{{- end }}
{{- if .Values.backup.url }}
quorate.backup.url: {{ toJson .Values.backup.url }}
quorate.backup.retention: {{ .Values.backup.retention }}
{{- end }}
{{- end }}

{{/* zoo.cfg, with the escapes of Java's properties. */}}
{{- define "quorate.zookeeper.config" -}}
{{- $keys := include "quorate.zookeeper.defaults" . | fromYaml }}
{{- range $key, $value := .State.inherited.config }}{{ $_ := set $keys $key $value }}{{ end }}
{{- range $key, $value := .Values.extraConfig }}{{ $_ := set $keys $key $value }}{{ end }}
{{- range $key, $value := $keys }}
{{- $key }}={{ include "quorate.scalar" $value | replace "\\" "\\\\" | replace "\n" "\\n" | replace "\r" "\\r" }}{{ "\n" }}
{{- end }}
{{- end }}

{{/* The variables of files/jaas.sh, and the flags with which the server and zkCli.sh find its output. */}}
{{- define "quorate.zookeeper.env" -}}
{{- $jaas := and (include "quorate.hasJaas" .) "-Djava.security.auth.login.config=/etc/quorate/jaas/jaas.conf -Dquorate.brace={" }}
{{- with list $jaas .State.inherited.jvmFlags | compact }}
# Leaves JVMFLAGS, which takes precedence, to extraEnvVars.
- name: JAVA_TOOL_OPTIONS
  value: {{ join " " . | quote }}
{{- end }}
{{- with .Values.auth.client }}
{{- if .enabled }}
- name: SASL_CLIENT_USER
  value: {{ quote .clientUser }}
- name: SASL_CLIENT_USERS
  value: {{ quote .serverUsers }}
{{- end }}
{{- end }}
{{- with .Values.auth.quorum }}
{{- if .enabled }}
- name: SASL_QUORUM_USER
  value: {{ quote .learnerUser }}
- name: SASL_QUORUM_USERS
  value: {{ quote .serverUsers }}
{{- end }}
{{- end }}
{{- end }}

{{- define "quorate.zookeeper.writeJaas" -}}
bash /etc/quorate/config/jaas.sh /etc/quorate/auth /etc/quorate/jaas/jaas.conf
{{- end }}

{{/* The properties of zkCli.sh in one of the release's pods. */}}
{{- define "quorate.zookeeper.clientConfig" -}}
{{- if .Values.tls.enabled -}}
zookeeper.client.secure=true
zookeeper.ssl.trustStore.type=PEM
zookeeper.ssl.trustStore.location=/etc/quorate/tls/ca.crt
{{- if .Values.tls.clientAuth }}
zookeeper.ssl.keyStore.type=PEM
zookeeper.ssl.keyStore.location=/etc/quorate/tls/tls.crt
zookeeper.quorate.ssl.key.file=/etc/quorate/tls/tls.key
{{- end }}
{{ end -}}
zookeeper.sasl.client={{ .Values.auth.client.enabled }}
{{ end }}

{{- define "quorate.zookeeper.client" -}}
zkCli.sh -client-configuration /etc/quorate/config/client.properties -server {{ include "quorate.host" . }}:{{ include "quorate.servicePort" . }}
{{- end }}
