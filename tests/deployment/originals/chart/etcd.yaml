# Every feature of etcd, with text that YAML, Kubernetes or a shell could misread.
replicaCount: 5
image: {registry: registry.example, tag: "1.10", pullSecrets: ["1"]}
global: {imagePullSecrets: [{name: parent}], unrelated: true}
persistence: {size: 1Ti, storageClass: "-"}
tls: {enabled: true, clientAuth: true, certManager: {issuerRef: {name: ca}, commonName: "7", extraDnsNames: ["*.example.org"]}}
auth:
  rbac: {create: true, rootPassword: "a \"b\" 'c' $(D) ${e} \\ f\n{{ g }} #"}
  token: {privateKey: {existingSecret: "2"}}
autoCompactionMode: revision
autoCompactionRetention: 10000000
backup: {url: "s3://bucket/a: $(QUORATE_POD_NAME) #", existingSecret: "3", existingClaim: "4"}
restore: {url: /backup/old, toTime: "2026-01-02T03:04:05Z"}
metrics:
  enabled: true
  serviceMonitor: {enabled: true, labels: {release: "5"}}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true}
podAntiAffinityPreset: hard
podAnnotations: {port: "2381", enabled: "true", linkerd.io/inject: disabled}
podLabels: {team: "007", sidecar.istio.io/inject: "true", istio.io/rev: stable}
commonLabels: {owner: "8"}
commonAnnotations: {contact: "9"}
preUpgradeJob: {podLabels: {tier: "10"}, podAnnotations: {audit: "no"}, resources: {requests: {cpu: 50m}}}
adoption: {legacySelector: true}
service: {type: LoadBalancer, nodePorts: {client: "32379"}, loadBalancerSourceRanges: [192.0.2.0/24]}
networkPolicy: {allowExternal: false, allowExternalEgress: false, extraEgress: [{ports: [{port: 443}]}]}
nodeSelector: {disk: "no"}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: "6"
podSecurityContext: {runAsUser: 1000650000}
extraEnvVars: [{name: ETCD_QUOTA_BACKEND_BYTES, value: "8589934592"}]
extraVolumes: [{name: ca, configMap: {name: ca}}]
extraVolumeMounts: [{name: ca, mountPath: /ca}]
