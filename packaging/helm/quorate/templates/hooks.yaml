{{- include "quorate.resolve" . -}}
{{- define "quorate.prepare.pod" -}}
containers:
  - name: prepare
    {{- include "quorate.containerSettings" . | nindent 4 }}
    {{- include "quorate.toolResources" . | nindent 4 }}
    # The timeout is below Helm's, so that the log has the reason for a failure.
    command: [quorate, pod, wait, --timeout, 4m]
    env:
      {{- include "quorate.toolEnv" . | nindent 6 }}
      - name: QUORATE_POD_REPLICAS_FILE
        value: /etc/quorate/installed/replicas
    volumeMounts:
      - name: installed
        mountPath: /etc/quorate/installed
        readOnly: true
      {{- if .Values.tls.enabled }}
      - name: tls
        mountPath: /etc/quorate/tls
        readOnly: true
      {{- end }}
# Both are optional, because Argo CD also runs this Job before the first installation.
volumes:
  - name: installed
    configMap:
      name: {{ include "quorate.installedName" . | quote }}
      optional: true
  {{- if .Values.tls.enabled }}
  - name: tls
    secret:
      secretName: {{ include "quorate.tlsSecret" . | quote }}
      optional: true
      items:
        - {key: ca.crt, path: ca.crt}
  {{- end }}
{{- end }}

{{- /* A stopped cluster keeps its members, and so its size. */}}
{{- if .Values.replicaCount }}
# The members must learn of a scale-down before the StatefulSet deletes pods, or going from 3 to 1 would lose the
# quorum. So the size is a hook, and the Job below holds the upgrade back until the members have followed it.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-weight" "-10" }}
  {{- $_ := set $hook "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "quorate.metadata" (list . "-size" dict $hook) | nindent 2 }}
data:
  size: {{ .Values.replicaCount | quote }}
---
{{ include "quorate.hookJob" (list . "prepare" "0") }}
{{- end }}
