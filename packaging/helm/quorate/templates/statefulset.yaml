{{- include "quorate.resolve" . -}}
{{- $name := include "quorate.fullname" . }}
{{- $scheme := include "quorate.scheme" . | upper -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # The first pod bootstraps only after all the others have reported an empty volume.
  podManagementPolicy: Parallel
  {{- if and (or (eq .Values.product "etcd") .State.isAdoption) (gt (int .Values.replicaCount) 1) }}
  # etcd's and Bitnami's members accept a new pod while DNS still has its old address, and the next new pod could not reach it.
  minReadySeconds: 35
  {{- end }}
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  # The template does not depend on replicaCount, so scaling restarts no pod.
  template:
    metadata:
      labels: {{- merge (include "quorate.memberLabels" . | fromYaml) .Values.podLabels .Values.commonLabels | toYaml | nindent 8 }}
      {{- $annotations := deepCopy .Values.podAnnotations }}
      {{- if eq .Values.product "zookeeper" }}
      {{- $config := list (include "quorate.zookeeper.config" .) (include "quorate.passwords" .) (.Files.Get "files/jaas.sh") }}
      {{- $_ := set $annotations "checksum/config" (toJson $config | sha256sum) }}
      {{- end }}
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "quorate.podSettings" . | nindent 6 }}
      serviceAccountName: {{ quote $name }}
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- $affinity := deepCopy .Values.affinity }}
      {{- if and .Values.podAntiAffinityPreset (not (hasKey $affinity "podAntiAffinity")) }}
      {{- $term := dict "topologyKey" "kubernetes.io/hostname" }}
      {{- $_ := set $term "labelSelector" (dict "matchLabels" (include "quorate.selector" . | fromYaml)) }}
      {{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
      {{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}
      {{- $_ := set $affinity "podAntiAffinity" (ternary $hard $soft (eq .Values.podAntiAffinityPreset "hard")) }}
      {{- end }}
      affinity: {{- toYaml $affinity | nindent 8 }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" . | nindent 14 }}
        {{- end }}
      {{- if .Values.volumePermissions.enabled }}
      # Kubernetes does not apply fsGroup to a hostPath volume.
      initContainers:
        - name: volume-permissions
          image: {{ include "quorate.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          {{- with .Values.podSecurityContext }}
          command: [chown, -hR, "{{ int64 .runAsUser }}:{{ int64 .fsGroup }}", /data]
          {{- end }}
          securityContext:
            runAsUser: 0
            runAsNonRoot: false
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE]}
          {{- include "quorate.toolResources" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /data}
      {{- end }}
      containers:
        - name: {{ .Values.product }}
          {{- include "quorate.containerSettings" . | nindent 10 }}
          # The size file is a link, so that the preStop hook can replace it.
          command:
            - bash
            - -ec
            - |
              ln -sf /etc/quorate/size/size "$QUORATE_POD_SIZE_FILE"
              {{- if include "quorate.hasJaas" . }}
              {{ include "quorate.zookeeper.writeJaas" . }}
              {{- end }}
              exec quorate pod {{ ternary "etcd" "zookeeper /etc/quorate/config/zoo.cfg" (eq .Values.product "etcd") }}
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - | {{- .Files.Get "files/pre-stop.sh" | trim | nindent 20 }}
                  - pre-stop
                  - {{ quote .Values.shutdownDelaySeconds }}
          env:
            {{- include "quorate.memberEnv" . | nindent 12 }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.backup.existingSecret }}
          envFrom:
            - secretRef:
                name: {{ quote . }}
          {{- end }}
          ports:
            - {name: client, containerPort: {{ include "quorate.clientPort" . }}}
            {{- range $portName, $port := include "quorate.peerPorts" . | fromYaml }}
            - {name: {{ $portName }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: pod, containerPort: 2390}
            {{- if .Values.metrics.enabled }}
            - {name: metrics, containerPort: {{ include "quorate.metricsPort" . }}}
            {{- end }}
          startupProbe:
            httpGet: {path: /livez, port: pod, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 300
          # Checks only this pod: a restart does not fix quorum loss.
          livenessProbe:
            httpGet: {path: /livez, port: pod, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 8
            terminationGracePeriodSeconds: 30
          # An election does not last long enough to take a pod out of the Service.
          readinessProbe:
            httpGet: {path: /readyz, port: pod, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /bitnami/{{ .Values.product }}
            # Without subPath, so that the kubelet updates the files in running pods.
            - name: size
              mountPath: /etc/quorate/size
              readOnly: true
            - name: installed
              mountPath: /etc/quorate/installed
              readOnly: true
            - name: quorate-run
              mountPath: /etc/quorate/run
            - name: tmp
              mountPath: /tmp
            {{- include "quorate.credentialMounts" . | trim | nindent 12 }}
            {{- if .Values.backup.existingClaim }}
            - name: backup
              mountPath: /backup
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: size
          configMap:
            name: {{ $name }}-size
        - name: installed
          configMap:
            name: {{ include "quorate.installedName" . | quote }}
        - name: quorate-run
          emptyDir: {medium: Memory}
        - name: tmp
          emptyDir: {}
        {{- include "quorate.credentialVolumes" . | trim | nindent 8 }}
        {{- with .Values.backup.existingClaim }}
        - name: backup
          persistentVolumeClaim:
            claimName: {{ quote . }}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  # Kubernetes rejects any change to this template, so it lacks the chart's labels. It equals Bitnami's.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.labels }}
        labels: {{- toYaml . | nindent 10 }}
        {{- end }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{ toJson .Values.persistence.accessModes }}
        {{- with .Values.persistence.selector }}
        selector: {{- toYaml . | nindent 10 }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote .Values.persistence.size }}
        {{- with include "quorate.storageClass" . }}
        storageClassName: {{ ternary "" . (eq . "-") | quote }}
        {{- end }}
