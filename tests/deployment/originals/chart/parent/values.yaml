etcd:
  enabled: true
  name: etcd
  prefix: /application
  image: {repository: bitnami/etcd, tag: "3.5"}
  service:
    port: 4001
    nodePorts: {clientPort: 30001, peerPort: ""}
  auth:
    rbac: {enabled: true, rootPassword: secret}
    tls: {enabled: false}
  persistence: {enabled: true, storageClass: null}
  livenessProbe: {timeoutSeconds: 20}
  disasterRecovery: {enabled: false}
zookeeper:
  enabled: true
  containerPorts: {client: 2182}
  fourlwCommandsWhitelist: srvr,conf
  maxClientCnxns: 0
  jvmFlags: -Djute.maxbuffer=4194304
  auth: {enabled: false, clientUser: ""}
