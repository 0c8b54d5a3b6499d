{{- include "quorate.resolve" . -}}
{{- if .Values.replicaCount }}
# `helm test`: every pod is a ready voter, and a client can commit a write through the Service. The write is a lease or
# a session, so the test changes no key or node.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "quorate.fullname" . }}-test
  namespace: {{ .Release.Namespace | quote }}
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- $metadata := include "quorate.toolMetadata" (list . "test") | fromYaml }}
  {{- merge (dict "annotations" $hook) $metadata (dict "annotations" .Values.commonAnnotations) | toYaml | nindent 2 }}
spec:
  {{- include "quorate.podSettings" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "quorate.containerSettings" . | nindent 6 }}
      {{- include "quorate.toolResources" . | nindent 6 }}
      command:
        - bash
        - -ec
        - |
          # A network policy may take a moment to admit a new pod.
          quorate pod status || { sleep 5; quorate pod status; }
          {{- if eq .Values.product "etcd" }}
          {{- if .Values.auth.rbac.create }}
          export ETCDCTL_USER=root ETCDCTL_PASSWORD="$(</etc/quorate/auth/root-password)"
          {{- end }}
          # Checking a password has a low priority, and takes long on a busy node.
          {{ include "quorate.etcd.client" . }} --dial-timeout 60s --command-timeout 60s lease grant 5
          {{- else }}
          {{- if include "quorate.hasJaas" . }}
          {{ include "quorate.zookeeper.writeJaas" . }}
          {{- end }}
          {{ include "quorate.zookeeper.client" . }} stat /zookeeper/config
          {{- end }}
      env:
        {{- include "quorate.toolEnv" . | nindent 8 }}
        {{- include "quorate.zookeeper.env" . | trim | nindent 8 }}
      {{- with include "quorate.credentialMounts" . }}
      volumeMounts: {{- trim . | nindent 8 }}
      {{- end }}
  {{- with include "quorate.credentialVolumes" . }}
  volumes: {{- trim . | nindent 4 }}
  {{- end }}
{{- end }}
