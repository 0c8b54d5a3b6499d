{{- define "labels" -}}
{app.kubernetes.io/instance: {{ .Release.Name }}, app.kubernetes.io/name: {{ .Values.product }}
{{- if not .Values.omitComponent }}, app.kubernetes.io/component: {{ .Values.product }}{{ end }}}
{{- end }}
{{- $name := printf "%s-%s" .Release.Name .Values.product }}
{{- $domain := printf "%s-headless.%s.svc.cluster.local" $name .Release.Namespace }}
{{- $isEtcd := eq .Values.product "etcd" }}
{{- $ports := ternary (dict "client" 2379 "peer" 2380) (dict "client" 2181 "follower" 2888 "election" 3888) $isEtcd }}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $host := printf "%s-%d.%s" $name . $domain }}
{{- $members = append $members (ternary (printf "%s-%d=http://%s:2380" $name . $host) (printf "%s:2888:3888::%d" $host (add1 .)) $isEtcd) }}
{{- end }}
{{- range list "" "-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ $name }}{{ . }}, labels: {{ include "labels" $ }}}
spec:
  {{- if . }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{ include "labels" $ }}
  ports:
    {{- range $port, $number := $ports }}
    - {name: {{ ternary "" "tcp-" $isEtcd }}{{ $port }}, port: {{ $number }}, targetPort: {{ $port }}}
    {{- end }}
{{- end }}
{{- range $suffix, $data := .Values.secrets }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ $name }}{{ $suffix }}, labels: {{ include "labels" $ }}}
stringData: {{ toJson $data }}
{{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: {{ $name }}, labels: {{ include "labels" . }}}
automountServiceAccountToken: false
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{ $name }}, labels: {{ include "labels" . }}}
spec:
  {{ ternary "minAvailable: 51%" "maxUnavailable: 1" $isEtcd }}
  selector: {matchLabels: {{ include "labels" . }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: {{ $name }}, labels: {{ include "labels" . }}}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ include "labels" . }}}
  template:
    metadata: {labels: {{ include "labels" . }}}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      securityContext: {fsGroup: 1001, fsGroupChangePolicy: Always}
      {{- with .Values.initContainers }}
      initContainers: {{ toJson . }}
      {{- end }}
      containers:
        - name: {{ .Values.product }}
          image: bitnami/{{ .Values.product }}:1
          securityContext:
            runAsUser: 1001
            runAsGroup: 1001
            runAsNonRoot: true
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          env:
            {{- if $isEtcd }}
            - {name: ETCD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_ON_K8S, value: "yes"}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_ROOT_PASSWORD_FILE, value: /opt/bitnami/etcd/secrets/etcd-root-password}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/opt/bitnami/etcd/secrets/jwt-token.pem,sign-method=RS256,ttl=10m"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2379"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "http://0.0.0.0:2379"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "http://$(ETCD_NAME).{{ $domain }}:2380"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "http://0.0.0.0:2380"}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
            - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $members | quote }}}
            {{- else }}
            - {name: ZOO_SERVERS, value: {{ join " " $members | quote }}}
            - {name: ZOO_ENABLE_AUTH, value: "yes"}
            - {name: ZOO_ENABLE_QUORUM_AUTH, value: "yes"}
            {{- end }}
            {{- range .Values.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range $port, $number := $ports }}
            - {name: {{ $port }}, containerPort: {{ $number }}}
            {{- end }}
          readinessProbe:
            exec: {command: [/opt/bitnami/scripts/{{ .Values.product }}/healthcheck.sh]}
            initialDelaySeconds: 5
            periodSeconds: {{ ternary 10 4 $isEtcd }}
            timeoutSeconds: 60
          volumeMounts:
            - {name: data, mountPath: /bitnami/{{ .Values.product }}}
            - {name: empty-dir, mountPath: /tmp}
            - {name: secrets, mountPath: /opt/bitnami/{{ .Values.product }}/secrets}
      volumes:
        - {name: empty-dir, emptyDir: {}}
        - name: secrets
          projected:
            sources:
              {{- range $suffix, $_ := .Values.secrets }}
              - secret: {name: {{ $name }}{{ $suffix }}}
              {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 8Gi}}
