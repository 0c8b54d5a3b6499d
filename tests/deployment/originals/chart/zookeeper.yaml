# Every feature of ZooKeeper, with text that YAML, JAAS or a shell could misread.
product: zookeeper
fullnameOverride: "no"
tls: {enabled: true, clientAuth: true, existingSecret: "1"}
auth:
  client:
    enabled: true
    clientUser: "007"
    clientPassword: "a \"b\" 'c' $(D) ${e} \\n & f\n{{ g }} #"
    serverUsers: kafka,pinot
    serverPasswords: "123,*"
  quorum: {enabled: true, learnerUser: zk, learnerPassword: "1e3"}
autopurge: {purgeInterval: 24}
extraConfig: {snapCount: 10000000, tickTime: 500, extendedTypesEnabled: true}
metrics:
  enabled: true
  serviceMonitor: {enabled: true}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true}
podSecurityContext: {enabled: false}
networkPolicy: {enabled: false}
pdb: {create: false}
