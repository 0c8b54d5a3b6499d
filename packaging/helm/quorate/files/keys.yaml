# How templates/_values.tpl treats each value. A path also covers the values below it.

# The chart's own values. Templates cannot read values.schema.json.
own: [
  adoption, affinity, autoCompactionMode, autoCompactionRetention, autopurge, backup, clusterDomain, commonAnnotations,
  commonLabels, enabled, extraConfig, extraEnvVars, extraVolumeMounts, extraVolumes, fullnameOverride, global, nameOverride,
  nodeSelector, podAnnotations, podAntiAffinityPreset, podLabels, priorityClassName, product, replicaCount, resources, restore,
  shutdownDelaySeconds, terminationGracePeriodSeconds, tolerations, topologySpreadConstraints,
  auth.client.clientPassword, auth.client.clientUser, auth.client.enabled, auth.client.existingSecret,
  auth.client.serverPasswords, auth.client.serverUsers, auth.quorum,
  auth.rbac.create, auth.rbac.existingSecret, auth.rbac.existingSecretPasswordKey, auth.rbac.rootPassword,
  auth.token.privateKey, auth.token.signMethod, auth.token.ttl,
  containerPorts.client, containerPorts.tls,
  image.pullPolicy, image.pullSecrets, image.registry, image.repository, image.tag,
  metrics.dashboard, metrics.enabled, metrics.prometheusRule.enabled, metrics.prometheusRule.labels,
  metrics.serviceMonitor.enabled, metrics.serviceMonitor.interval, metrics.serviceMonitor.labels,
  networkPolicy.allowExternal, networkPolicy.allowExternalEgress, networkPolicy.enabled, networkPolicy.extraEgress,
  networkPolicy.extraIngress,
  pdb.create,
  persistence.accessModes, persistence.annotations, persistence.labels, persistence.selector, persistence.size,
  persistence.storageClass,
  podSecurityContext.enabled, podSecurityContext.fsGroup, podSecurityContext.runAsGroup, podSecurityContext.runAsUser,
  preUpgradeJob.annotations, preUpgradeJob.podAnnotations, preUpgradeJob.podLabels, preUpgradeJob.resources,
  service.annotations, service.clusterIP, service.externalIPs, service.externalTrafficPolicy, service.loadBalancerClass,
  service.loadBalancerIP, service.loadBalancerSourceRanges, service.nodePorts.client, service.nodePorts.tls,
  service.ports.client, service.ports.tls, service.sessionAffinity, service.type,
  serviceAccount.annotations,
  tls.certManager, tls.clientAuth, tls.enabled, tls.existingSecret,
  volumePermissions.enabled,
]

# Bitnami's names for them.
aliases:
  auth.clientPassword: [auth, client, clientPassword]
  auth.clientUser: [auth, client, clientUser]
  auth.enabled: [auth, client, enabled]
  auth.existingSecret: [auth, client, existingSecret]
  auth.rbac.enabled: [auth, rbac, create]
  auth.serverPasswords: [auth, client, serverPasswords]
  auth.serverUsers: [auth, client, serverUsers]
  fourlwCommandsWhitelist: [extraConfig, 4lw.commands.whitelist]
  initLimit: [extraConfig, initLimit]
  maxClientCnxns: [extraConfig, maxClientCnxns]
  maxSessionTimeout: [extraConfig, maxSessionTimeout]
  preAllocSize: [extraConfig, preAllocSize]
  service.nodePorts.clientPort: [service, nodePorts, client]
  service.port: [service, ports, client]
  snapCount: [extraConfig, snapCount]
  syncLimit: [extraConfig, syncLimit]
  tickTime: [extraConfig, tickTime]

# A parent chart derives its URL's scheme from these, so they must equal tls.enabled.
schemes: [auth.client.secureTransport, auth.tls.enabled, client.secureTransport, tls.client.enabled]

# If true, these need the given key of `tls`.
needsTls:
  auth.client.enableAuthentication: clientAuth
  auth.peer.enableAuthentication: enabled
  auth.peer.secureTransport: enabled
  peer.secureTransport: enabled
  tls.quorum.enabled: enabled

# Only this value is supported.
fixed:
  containerPorts.election: 3888
  containerPorts.follower: 2888
  containerPorts.peer: 2380
  minServerId: 1
  persistence.enabled: true
  tls.client.auth: none
  updateStrategy.type: RollingUpdate

# Ignoring these would endanger data or access, so they must be empty or false. The text says what to do instead.
rejected:
  args: use extraEnvVars or extraConfig
  auth: see values.yaml for the keys of auth and tls
  command: use extraEnvVars or extraConfig
  configuration: use extraEnvVars or extraConfig
  dataLogDir: keep the transaction log on the data volume
  disasterRecovery.enabled: use backup.url
  existingConfigmap: use extraEnvVars or extraConfig
  extraDeploy: move the objects to the parent chart
  extraEnvVarsCM: use extraEnvVars
  extraEnvVarsSecret: use extraEnvVars
  extraVolumeClaimTemplates: keep all data on the data volume
  image.digest: append @DIGEST to image.tag
  initContainers: run them as a Job
  namespaceOverride: install a release in that namespace
  networkPolicy: use networkPolicy.extraIngress and extraEgress
  persistence: see values.yaml for the keys of persistence
  service.extraPorts: add a Service to the parent chart
  service.headless.servicenameOverride: use fullnameOverride
  sidecars: run them as a Deployment
  startFromSnapshot.enabled: use restore.url
  tls: see values.yaml for the keys of tls
  zooServers: use replicaCount

# Exceptions to `rejected`.
harmless: [
  auth.client.caFilename, auth.client.certFilename, auth.client.certKeyFilename,
  auth.peer.caFilename, auth.peer.certFilename, auth.peer.certKeyFilename,
  auth.rbac.allowNoneAuthentication, auth.tls, auth.token.enabled, auth.token.type,
  persistence.accessMode, persistence.dataLogDir.size, persistence.reclaimPolicy,
  tls.client.keystorePath, tls.client.truststorePath, tls.quorum.auth, tls.quorum.keystorePath, tls.quorum.truststorePath,
  tls.resources, tls.resourcesPreset,
]
