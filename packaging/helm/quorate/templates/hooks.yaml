# The members must learn of a scale-down before the StatefulSet deletes pods, or going from 3 to 1 would lose the
# quorum. So the size is a hook, and the Job below holds the upgrade back until the members have followed it.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" (list . "-size") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-10"
    helm.sh/hook-delete-policy: before-hook-creation
data:
  size: {{ .Values.replicaCount | quote }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-prepare") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-weight: "0"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "quorate.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: prepare
    spec:
      {{- include "quorate.podSettings" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: prepare
          {{- include "quorate.containerSettings" . | nindent 10 }}
          {{- include "quorate.toolResources" . | nindent 10 }}
          # The timeout is below Helm's, so that the log has the reason for a failure.
          command: [quorate, pod, wait, --timeout, 4m]
          env:
            {{- include "quorate.toolEnv" . | nindent 12 }}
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
