# The manual is docs/kubernetes.md. An unknown value is an error, except in a subchart: see docs/kubernetes.md#use-the-chart-as-a-subchart.
#
# A subchart also accepts these values, and Bitnami's older names, which files/keys.yaml lists under `aliases`:
# - name is the default of nameOverride. Milvus derives the host names from it.
# - global.compatibility.openshift.adaptSecurityContext disables podSecurityContext if it is `force`, or `auto` on OpenShift.
# It also stores auth.rbac.rootPassword in the Secret RELEASE-etcd, where APISIX reads it. It ignores image.repository and image.tag
# if the repository still names the etcd or ZooKeeper image of Bitnami, Milvus or OpenEBS.

# etcd or zookeeper. Defaults to etcd, except in a subchart with the alias zookeeper. Cannot be changed after the installation.
product: ""

# Number of members, 1 to 9. Change it with `helm upgrade`, not with `kubectl scale`. 0 stops the pods, and keeps the members.
replicaCount: 3

image:
  registry: ""
  repository: quorate
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# The members' host names consist of these. They cannot be changed after the installation.
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local

persistence:
  size: 8Gi
  # Empty selects the default class, and "-" selects volumes without a class.
  storageClass: ""
  # These go into the claim template.
  accessModes: [ReadWriteOnce]
  annotations: {}
  labels: {}
  selector: {}

# Changes the volume's owner in an init container, as hostPath volumes need. It runs as root, which the restricted profile forbids.
volumePermissions:
  enabled: false

# Memory grows with the data: see xtask/results/etcd.md and xtask/results/zookeeper.md. Raise the CPU request for a busy cluster.
# There are no limits, because a throttled or killed member causes elections.
resources:
  requests:
    cpu: 100m
    memory: 256Mi

# One certificate for clients and peers. Cannot be enabled or disabled after the installation.
tls:
  enabled: false
  # A Secret with tls.crt, tls.key and ca.crt. Or let cert-manager issue it.
  existingSecret: ""
  certManager:
    # For example {name: my-ca, kind: ClusterIssuer}. The issuer must provide ca.crt.
    issuerRef: {}
    extraDnsNames: []
    # For an issuer that requires one, such as Vault. With clientAuth, etcd takes it for a user name.
    commonName: ""
    # For example {algorithm: RSA, size: 2048}. Defaults to ECDSA with P-256.
    privateKey: {}
  # Require a certificate of the same CA from clients. Peers always need one.
  clientAuth: false

auth:
  # etcd: create the user `root` and enable authentication.
  rbac:
    create: false
    rootPassword: ""
    existingSecret: ""
    existingSecretPasswordKey: etcd-root-password
  # etcd: issue JWTs, which survive restarts, instead of simple tokens.
  token:
    privateKey:
      existingSecret: ""
      filename: jwt-token.pem
    signMethod: RS256
    ttl: 10m
  # ZooKeeper: require SASL (DIGEST-MD5) from clients.
  client:
    enabled: false
    clientUser: ""
    clientPassword: ""
    # More users and their passwords, both comma-separated.
    serverUsers: ""
    serverPasswords: ""
    # A Secret with client-password, and with server-password if serverUsers is set.
    existingSecret: ""
  # ZooKeeper: require SASL between servers. Cannot be enabled or disabled after the installation.
  quorum:
    enabled: false
    learnerUser: ""
    learnerPassword: ""
    serverUsers: ""
    serverPasswords: ""
    # A Secret with quorum-learner-password, and with quorum-server-password if serverUsers is set.
    existingSecret: ""

# etcd: how much history to keep. A retention of 0 disables compaction. It defaults to 1h, or to that of an adopted Bitnami release.
autoCompactionMode: periodic
# autoCompactionRetention: 1h

# ZooKeeper: hours between purges of old snapshots and logs, and the number of snapshots to keep.
autopurge:
  purgeInterval: 1
  snapRetainCount: 3

# ZooKeeper: more zoo.cfg keys, which take precedence over the chart's. For etcd, set ETCD_* in extraEnvVars.
extraConfig: {}
# ZooKeeper: system properties, such as -Djute.maxbuffer=4194304.
jvmFlags: ""

backup:
  # s3://BUCKET/PREFIX, or a directory in /backup.
  url: ""
  retention: 7d
  # A Secret with AWS_* variables. A restore also uses it.
  existingSecret: ""
  # A ReadWriteMany claim, mounted at /backup. A restore also uses it.
  existingClaim: ""

# The archive from which a new cluster starts. Has no effect unless all volumes are empty.
restore:
  url: ""
  # RFC 3339. Defaults to the end of the archive.
  toTime: ""
  # Instead of toTime: a revision, or a zxid such as "0x100000002".
  toPoint: ""
  # A number from `quorate backup list`. Required if several timelines have toPoint.
  timeline: ""

metrics:
  enabled: false
  # These two need the Prometheus Operator. Use the labels that your Prometheus selects.
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  # A ConfigMap for Grafana's sidecar.
  dashboard:
    enabled: false
    labels:
      grafana_dashboard: "1"

service:
  type: ClusterIP
  annotations: {}
  # The default port is 2379 for etcd, and 2181 for ZooKeeper, or 3181 with TLS.
  # ports: {client: 2379}
  # nodePorts: {client: 32379}
  # These fields of a Service are also supported: clusterIP, externalIPs, externalTrafficPolicy, loadBalancerClass,
  # loadBalancerIP, loadBalancerSourceRanges and sessionAffinity.

# The port at a member's own address, with the same default.
# containerPorts: {client: 2379}

# Time for which a deleted pod keeps serving, so that proxies and load balancers can take it out of the Service.
# In a scale-down, that time is always 10 s.
shutdownDelaySeconds: 5
# Includes the time that a surplus pod waits for its member's removal after `kubectl apply`.
terminationGracePeriodSeconds: 300

serviceAccount:
  annotations: {}

# Restricts the peer ports to the release's pods, and the client port to its namespace unless the Service is external.
# The chart works in a namespace that denies traffic by default, but your clients need their own egress rule.
networkPolicy:
  enabled: true
  # If true, the client port accepts all namespaces. If false, the client and metrics ports accept only pods with the label
  # <full name>-client: "true".
  # allowExternal: true
  # If false, the pods reach only DNS and the members.
  # allowExternalEgress: true
  # More rules, such as for Prometheus if allowExternal is false, and for S3 if allowExternalEgress is false.
  extraIngress: []
  extraEgress: []

# Allows one eviction at a time.
pdb:
  create: true

# `soft` prefers one member per host, and `hard` requires it.
podAntiAffinityPreset: soft
# These two replace the default spreading over hosts and zones.
affinity: {}
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
priorityClassName: ""

# Disable it where the platform assigns the IDs, as on OpenShift. The restricted profile applies either way.
podSecurityContext:
  enabled: true
  runAsUser: 1001
  runAsGroup: 1001
  fsGroup: 1001

# See docs/kubernetes.md#adopt-a-bitnami-release. An adoption reads these settings from the old pods' variables, and carries them over.
# extraEnvVars, extraConfig and jvmFlags take precedence.
# - etcd: autoCompactionRetention, which is 0 if the release had no compaction. ETCD_ followed by QUOTA_BACKEND_BYTES, MAX_REQUEST_BYTES,
#   MAX_TXN_OPS, MAX_CONCURRENT_STREAMS, HEARTBEAT_INTERVAL, ELECTION_TIMEOUT, SNAPSHOT_COUNT, GRPC_KEEPALIVE_*,
#   WATCH_PROGRESS_NOTIFY_INTERVAL, AUTH_TOKEN_TTL or TLS_MIN_VERSION.
# - ZooKeeper: tickTime, initLimit, syncLimit, maxCnxns, maxClientCnxns, maxSessionTimeout, snapCount, preAllocSize and the four-letter commands.
# - ZooKeeper's JVM flags: jute.maxbuffer, and "zookeeper." followed by jute.maxbuffer.extrasize, globalOutstandingLimit, maxCnxns,
#   extendedTypesEnabled or enforceQuota.
# - The network policy, except that the peer ports are closed to clients. networkPolicy.allowExternal replaces the inherited ingress rules,
#   and networkPolicy.allowExternalEgress the egress rules.
adoption:
  # The release began with Bitnami's etcd chart before version 9. `helm upgrade` detects that, but `helm template` cannot.
  legacySelector: false
  # Adopt a release although its configuration file is dropped.
  ignoreConfigFile: false

# For all objects. The labels also apply to all pods.
commonLabels: {}
commonAnnotations: {}

# For the hook Jobs, and for their pods and the test's. These pods also inherit podLabels, except istio.io/rev.
# A sidecar that does not exit blocks every upgrade. So of the labels and annotations whose key contains `inject`, these pods inherit only
# the opt-outs, with the value `false` or `disabled`. To opt out only these pods, use podLabels or podAnnotations here.
preUpgradeJob:
  annotations: {}
  podLabels: {}
  podAnnotations: {}
  # Replaces the default of 10m and 32Mi, which a LimitRange may reject. Also applies to volumePermissions.
  resources: {}

podAnnotations: {}
podLabels: {}
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
