# Rejects an upgrade that the running cluster would not survive, before hooks.yaml changes the size. validate.yaml makes
# the same comparison with a better error, but `helm template` gives it no access to the cluster.
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "quorate.metadata" (list . "-check") | nindent 2 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-weight: "-20"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "quorate.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: check
    spec:
      {{- include "quorate.podSettings" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: check
          {{- include "quorate.containerSettings" . | nindent 10 }}
          {{- include "quorate.toolResources" . | nindent 10 }}
          command:
            - bash
            - -c
            - |
              if [[ -n $RUNNING && $RUNNING != "$WANTED" ]]; then
                echo "a running cluster cannot change from \"$RUNNING\" to \"$WANTED\":" \
                  "restore the previous values, or install another release from a backup" >&2
                exit 1
              fi
          env:
            - name: WANTED
              value: {{ include "quorate.identity" . | quote }}
            - name: RUNNING
              valueFrom:
                configMapKeyRef:
                  name: {{ include "quorate.installedName" . | quote }}
                  key: identity
                  # Absent in an adoption, and when Argo CD runs this Job before the first installation.
                  optional: true
