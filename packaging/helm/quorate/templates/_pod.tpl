{{/* The parts that the members' pods share with those of the hook and the test. */}}

{{- define "quorate.podSettings" -}}
automountServiceAccountToken: false
# Service links would inject variables that look like configuration.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  seccompProfile:
    type: RuntimeDefault
  {{- with .Values.podSecurityContext }}
  {{- if .enabled }}
  runAsUser: {{ int64 .runAsUser }}
  runAsGroup: {{ int64 .runAsGroup }}
  fsGroup: {{ int64 .fsGroup }}
  fsGroupChangePolicy: OnRootMismatch
  {{- end }}
  {{- end }}
{{- with concat ((.Values.global | default dict).imagePullSecrets | default list) .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ quote .name }}{{ else }}{{ quote . }}{{ end }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "quorate.containerSettings" -}}
image: {{ include "quorate.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* Resources of the hook and the test. A ResourceQuota that requires limits of the members also requires them here. */}}
{{- define "quorate.toolResources" -}}
resources:
  {{- with .Values.preUpgradeJob.resources }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  requests: {cpu: 10m, memory: 32Mi}
  {{- if (.Values.resources | default dict).limits }}
  limits: {cpu: 500m, memory: 128Mi}
  {{- end }}
  {{- end }}
{{- end }}

{{/* The variables of `quorate pod wait` and `quorate pod status`. */}}
{{- define "quorate.toolEnv" -}}
- name: QUORATE_POD_NAME
  value: {{ include "quorate.fullname" . }}-0
- name: QUORATE_POD_SERVICE
  value: {{ include "quorate.domain" . }}
- name: QUORATE_POD_SIZE
  value: {{ .Values.replicaCount | quote }}
{{- if .Values.tls.enabled }}
- name: QUORATE_POD_CA_FILE
  value: /etc/quorate/tls/ca.crt
{{- end }}
{{- end }}

{{/* Quotes text as the value of a variable, in which Kubernetes would expand $(NAME). */}}
{{- define "quorate.literal" -}}
{{ . | replace "$" "$$" | toJson }}
{{- end }}

{{/* Formats a scalar. Helm reads numbers as floats, and would print a million as 1e+06. */}}
{{- define "quorate.scalar" -}}
{{ if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end }}
{{- end }}

{{/* As text, because `with` would skip the number 0, which is the timeline of version 0.2.0. */}}
{{- define "quorate.restoreTimeline" -}}
{{ if not (kindIs "invalid" .Values.restore.timeline) }}{{ include "quorate.scalar" .Values.restore.timeline }}{{ end }}
{{- end }}

{{/* Whether ZooKeeper needs a JAAS file. */}}
{{- define "quorate.hasJaas" -}}
{{ if or .Values.auth.client.enabled .Values.auth.quorum.enabled }}true{{ end }}
{{- end }}

{{/* The sources of the volume /etc/quorate/auth, which has one file per password or key. */}}
{{- define "quorate.authSources" -}}
{{- $own := printf "%s-auth" (include "quorate.fullname" .) }}
{{- with .Values.auth.rbac }}
{{- if .create }}
- secret:
    name: {{ .existingSecret | default $own | quote }}
    items:
      - {key: {{ quote .existingSecretPasswordKey }}, path: root-password}
{{- end }}
{{- end }}
{{- with .Values.auth.token.privateKey }}
{{- if .existingSecret }}
- secret:
    name: {{ quote .existingSecret }}
    items:
      - {key: {{ quote .filename }}, path: token-key}
{{- end }}
{{- end }}
{{- with .Values.auth.client }}
{{- if .enabled }}
- secret:
    name: {{ .existingSecret | default $own | quote }}
    items:
      - {key: client-password, path: client-password}
      {{- if .serverUsers }}
      - {key: server-password, path: server-password}
      {{- end }}
{{- end }}
{{- end }}
{{- with .Values.auth.quorum }}
{{- if .enabled }}
- secret:
    name: {{ .existingSecret | default $own | quote }}
    items:
      - {key: quorum-learner-password, path: quorum-learner-password}
      {{- if .serverUsers }}
      - {key: quorum-server-password, path: quorum-server-password}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The passwords that are given as values, by their key in the release's Secret. */}}
{{- define "quorate.passwords" -}}
{{- $auth := .Values.auth }}
{{- $all := dict "client-password" $auth.client.clientPassword "server-password" $auth.client.serverPasswords }}
{{- $_ := set $all "quorum-learner-password" $auth.quorum.learnerPassword }}
{{- $_ := set $all "quorum-server-password" $auth.quorum.serverPasswords }}
{{- if $auth.rbac.rootPassword }}{{ $_ := set $all $auth.rbac.existingSecretPasswordKey $auth.rbac.rootPassword }}{{ end }}
{{- range $key, $password := $all }}
{{- if $password }}
{{ quote $key }}: {{ b64enc $password | quote }}
{{- end }}
{{- end }}
{{- end }}

{{/* The volumes with credentials and configuration files. */}}
{{- define "quorate.credentialVolumes" -}}
{{- if .Values.tls.enabled }}
- name: tls
  secret:
    secretName: {{ include "quorate.tlsSecret" . | quote }}
    defaultMode: 288 # 0440
    # With these listed, the pod's events name a missing key.
    items:
      - {key: tls.crt, path: tls.crt}
      - {key: tls.key, path: tls.key}
      - {key: ca.crt, path: ca.crt}
{{- end }}
{{- with include "quorate.authSources" . }}
- name: auth
  projected:
    defaultMode: 288 # 0440
    sources: {{- trim . | nindent 6 }}
{{- end }}
{{- if eq .Values.product "zookeeper" }}
- name: config
  configMap:
    name: {{ include "quorate.fullname" . }}-config
{{- end }}
{{- if include "quorate.hasJaas" . }}
- name: jaas
  emptyDir: {medium: Memory}
{{- end }}
{{- end }}

{{- define "quorate.credentialMounts" -}}
{{- range include "quorate.credentialVolumes" . | fromYamlArray }}
- name: {{ .name }}
  mountPath: /etc/quorate/{{ .name }}
  {{- if not .emptyDir }}
  readOnly: true
  {{- end }}
{{- end }}
{{- end }}

{{/* The variables of a member, without extraEnvVars. */}}
{{- define "quorate.memberEnv" -}}
- name: QUORATE_POD_NAME
  valueFrom:
    fieldRef:
      apiVersion: v1
      fieldPath: metadata.name
- name: QUORATE_POD_SERVICE
  value: {{ include "quorate.domain" . }}
- name: QUORATE_POD_SIZE_FILE
  value: /etc/quorate/run/size
- name: QUORATE_POD_REPLICAS_FILE
  value: /etc/quorate/installed/replicas
- name: QUORATE_POD_DIR
  value: /bitnami/{{ .Values.product }}/pod
{{- if .Values.tls.enabled }}
- name: QUORATE_POD_CERT_FILE
  value: /etc/quorate/tls/tls.crt
- name: QUORATE_POD_KEY_FILE
  value: /etc/quorate/tls/tls.key
- name: QUORATE_POD_CA_FILE
  value: /etc/quorate/tls/ca.crt
{{- end }}
{{- with .Values.restore.url }}
- name: QUORATE_POD_RESTORE_FROM
  value: {{ include "quorate.literal" . }}
{{- end }}
{{- with .Values.restore.toTime }}
- name: QUORATE_POD_RESTORE_TO_TIME
  value: {{ quote . }}
{{- end }}
{{- with .Values.restore.toPoint }}
- name: QUORATE_POD_RESTORE_TO_POINT
  value: {{ include "quorate.scalar" . | quote }}
{{- end }}
{{- with include "quorate.restoreTimeline" . }}
- name: QUORATE_POD_RESTORE_TIMELINE
  value: {{ quote . }}
{{- end }}
{{- include (printf "quorate.%s.env" .Values.product) . }}
{{- end }}
