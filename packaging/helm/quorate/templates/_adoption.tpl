{{/* Compares the values with the release's running StatefulSet, if that is Bitnami's. Prints one error per line. */}}
{{- define "quorate.adoptionErrors" -}}
{{- $sets := list .State.running | compact }}
{{- if not (or $sets .State.installed) }}{{ $sets = (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}{{ end }}
{{- range $sets }}
{{- $isOwn := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- /* A parent chart's release can have other StatefulSets. */}}
{{- $hasLabel := eq (dig "spec" "selector" "matchLabels" "app.kubernetes.io/name" "" .) (include "quorate.name" $) }}
{{- if and $isOwn (or $.Chart.IsRoot $.State.running $hasLabel) }}
{{- $env := include "quorate.runningEnv" (list $ .spec.template.spec) | fromJson }}
{{- if include "quorate.bitnamiProduct" $env }}
{{- include "quorate.adoption.settingErrors" (list $ . $env) }}
{{- include "quorate.adoption.statefulSetErrors" (list $ .) }}
{{- include "quorate.adoption.secretErrors" (list $ $env) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The settings in which old and new pods must agree. Takes the root context, the StatefulSet and its variables. */}}
{{- define "quorate.adoption.settingErrors" -}}
{{- $set := index . 1 }}
{{- $env := index . 2 }}
{{- $ := first . }}
{{- $v := $.Values }}
{{- $name := include "quorate.fullname" $ }}
{{- $product := include "quorate.bitnamiProduct" $env }}
{{- include "quorate.adoption.needs" (list "product" $product $v.product) }}
{{- include "quorate.adoption.needs" (list "fullnameOverride" $set.metadata.name $name) }}
{{- include "quorate.adoption.needs" (list "replicaCount" $set.spec.replicas $v.replicaCount) }}

{{- $tls := list }}
{{- $peers := "" }}
{{- if eq $product "etcd" }}
{{- $peers = get $env "ETCD_INITIAL_ADVERTISE_PEER_URLS" }}
{{- $tls = list (hasPrefix "https" $peers) (hasPrefix "https" (get $env "ETCD_LISTEN_CLIENT_URLS")) }}
{{- $hasRoot := or (hasKey $env "ETCD_ROOT_PASSWORD") (hasKey $env "ETCD_ROOT_PASSWORD_FILE") }}
{{- include "quorate.adoption.needs" (list "auth.rbac.create" $hasRoot $v.auth.rbac.create) }}
{{- with $env.ETCD_AUTO_COMPACTION_RETENTION }}
{{- include "quorate.adoption.needs" (list "autoCompactionRetention" . $v.autoCompactionRetention) }}
{{- include "quorate.adoption.needs" (list "autoCompactionMode" ($env.ETCD_AUTO_COMPACTION_MODE | default "periodic") $v.autoCompactionMode) }}
{{- end }}
{{- else }}
{{- $peers = get $env "ZOO_SERVERS" }}
{{- $tls = list (eq (get $env "ZOO_TLS_QUORUM_ENABLE") "true") (eq (get $env "ZOO_TLS_CLIENT_ENABLE") "true") }}
{{- include "quorate.adoption.needs" (list "auth.client.enabled" (eq (get $env "ZOO_ENABLE_AUTH") "yes") $v.auth.client.enabled) }}
{{- include "quorate.adoption.needs" (list "auth.quorum.enabled" (eq (get $env "ZOO_ENABLE_QUORUM_AUTH") "yes") $v.auth.quorum.enabled) }}
{{- if not (regexMatch "^[^ ]*(::1|:3888)( |$)" $peers) }}{{ include "quorate.adoption.impossible" "whose server IDs do not start at 1" }}{{ end }}
{{- end }}

{{- $dataDir := printf "/bitnami/%s/data" $product }}
{{- if or $env.ZOO_DATA_LOG_DIR $env.ETCD_WAL_DIR (ne (coalesce $env.ETCD_DATA_DIR $env.ZOO_DATA_DIR $dataDir | clean) $dataDir) }}
{{- include "quorate.adoption.impossible" (print "with dataLogDir or other data outside " $dataDir) }}
{{- end }}
{{- if not (regexMatch ":(2380|2888:3888)\\b" $peers) }}{{ include "quorate.adoption.impossible" "with other peer ports" }}{{ end }}
{{- if and (eq $set.metadata.name $name) (not (contains (printf ".%s:" (include "quorate.domain" $)) $peers)) }}
the Bitnami release's members are not in the domain {{ include "quorate.domain" $ }}: set clusterDomain as in that release
{{- end }}

{{- if ne (first $tls) (last $tls) }}
{{- include "quorate.adoption.impossible" "with TLS only for clients or only for peers" }}
{{- else if eq (get $env "ETCD_PEER_AUTO_TLS") "true" }}
{{- include "quorate.adoption.impossible" "with useAutoTLS" }}
{{- else }}
{{- include "quorate.adoption.needs" (list "tls.enabled" (first $tls) $v.tls.enabled) }}
{{- end }}
{{- if or (eq (get $env "ETCD_CLIENT_CERT_AUTH") "true") (eq (get $env "ZOO_TLS_CLIENT_AUTH") "need") }}
{{- include "quorate.adoption.needs" (list "tls.clientAuth" true $v.tls.clientAuth) }}
{{- end }}

{{- /* The clients' addresses. ZooKeeper's TLS port has another name. */}}
{{- $isTlsPort := and (eq $product "zookeeper") (last $tls) }}
{{- $portName := ternary "client-tls" "client" $isTlsPort }}
{{- $portKey := ternary "tls" "client" $isTlsPort }}
{{- range (first $set.spec.template.spec.containers).ports }}
{{- if eq (get . "name") $portName }}
{{- include "quorate.adoption.needs" (list (print "containerPorts." $portKey) .containerPort (include "quorate.clientPort" $)) }}
{{- end }}
{{- end }}
{{- with (lookup "v1" "Service" $.Release.Namespace $set.metadata.name).spec }}
{{- include "quorate.adoption.needs" (list "service.type" .type $v.service.type) }}
{{- if or $v.service.clusterIP (eq (get . "clusterIP") "None") }}
{{- include "quorate.adoption.needs" (list "service.clusterIP" .clusterIP $v.service.clusterIP) }}
{{- end }}
{{- with .loadBalancerSourceRanges }}
{{- include "quorate.adoption.needs" (list "service.loadBalancerSourceRanges" (toJson .) (toJson $v.service.loadBalancerSourceRanges)) }}
{{- end }}
{{- range .ports }}
{{- if eq (toString .targetPort) $portName }}
{{- include "quorate.adoption.needs" (list (print "service.ports." $portKey) .port (include "quorate.servicePort" $)) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Kubernetes rejects a change of an immutable field only after Helm has changed the other objects. */}}
{{- define "quorate.adoption.statefulSetErrors" -}}
{{- $set := last . }}
{{- $ := first . }}
{{- $v := $.Values }}
{{- $selector := include "quorate.selector" $ | fromYaml }}
{{- if and $.State.running (ne (toJson $set.spec.selector) (toJson (dict "matchLabels" $selector))) }}
the Bitnami release selects its pods by {{ toJson $set.spec.selector.matchLabels }}, not {{ toJson $selector }}: set nameOverride as in that release
{{- end }}
{{- if ne $set.spec.podManagementPolicy "Parallel" }}
the Bitnami release has another podManagementPolicy: once no other error remains, run kubectl delete --namespace {{ $.Release.Namespace }} statefulset {{ $set.metadata.name }} --cascade=orphan
{{- end }}

{{- $claims := $set.spec.volumeClaimTemplates | default list }}
{{- if or (ne (len $claims) 1) (ne (first $claims).metadata.name "data") }}
{{- include "quorate.adoption.impossible" "without exactly one claim template, named data" }}
{{- else }}
{{- $claim := first $claims }}
{{- $class := ternary ($claim.spec.storageClassName | default "-") "" (hasKey $claim.spec "storageClassName") }}
{{- include "quorate.adoption.needs" (list "persistence.storageClass" $class (include "quorate.storageClass" $)) }}
{{- include "quorate.adoption.needs" (list "persistence.size" $claim.spec.resources.requests.storage $v.persistence.size) }}
{{- range $key, $part := dict "accessModes" $claim.spec "selector" $claim.spec "labels" $claim.metadata "annotations" $claim.metadata }}
{{- include "quorate.adoption.needs" (list (print "persistence." $key) (get $part $key | default dict | toJson) (get $v.persistence $key | default dict | toJson)) }}
{{- end }}
{{- end }}

{{- $pod := $set.spec.template.spec }}
{{- $container := first $pod.containers }}
{{- $user := dig "securityContext" "runAsUser" (dig "securityContext" "runAsUser" 0 $pod) $container }}
{{- if and $user $v.podSecurityContext.enabled (not $v.volumePermissions.enabled) }}
{{- include "quorate.adoption.needs" (list "podSecurityContext.runAsUser" $user $v.podSecurityContext.runAsUser) }}
{{- end }}
{{- if dig "lifecycle" "preStop" "" $container | toJson | regexMatch "prestop(-hook)?\\.sh" }}
the Bitnami release removes a member when its pod stops: upgrade it with removeMemberOnContainerTermination=false first
{{- end }}
{{- range $pod.volumes }}
{{- if and .configMap (has .name (list "config" "configuration" "etcd-config")) (not $v.adoption.ignoreConfigFile) }}
the Bitnami release has a configuration file in the ConfigMap {{ .configMap.name }}: copy its limits to extraEnvVars or extraConfig, and set adoption.ignoreConfigFile=true
{{- end }}
{{- end }}
{{- if lt (min (int $set.status.readyReplicas) (int $set.status.updatedReplicas)) (max 1 $set.spec.replicas) }}
the Bitnami release is not ready: start all its pods, and wait until its last upgrade is complete
{{- end }}
{{- end }}

{{/* Takes the root context and the running variables. */}}
{{- define "quorate.adoption.secretErrors" -}}
{{- $env := last . }}
{{- $ := first . }}
{{- $v := $.Values }}
{{- $generated := dig "data" "etcd-root-password" "" (lookup "v1" "Secret" $.Release.Namespace (include "quorate.fullname" $)) }}
{{- $password := $env.ETCD_ROOT_PASSWORD | default (b64dec $generated) }}
{{- if and $password $v.auth.rbac.rootPassword (ne (trim $password) (trim $v.auth.rbac.rootPassword)) }}
the Bitnami release has another root password: set auth.rbac.rootPassword to the one in its Secret
{{- end }}
{{- /* Helm deletes the old release's Secrets, unless they are marked. */}}
{{- range list $v.auth.rbac.existingSecret $v.auth.token.privateKey.existingSecret $v.auth.client.existingSecret $v.auth.quorum.existingSecret $v.tls.existingSecret | compact | uniq }}
{{- $secret := lookup "v1" "Secret" $.Release.Namespace . }}
{{- $annotations := dig "metadata" "annotations" dict $secret }}
{{- $isBitnamis := eq (dig "metadata" "labels" "app.kubernetes.io/name" "" $secret) (include "quorate.name" $) }}
{{- if and $isBitnamis (eq (get $annotations "meta.helm.sh/release-name") $.Release.Name) (ne (get $annotations "helm.sh/resource-policy") "keep") }}
the upgrade would delete the Secret {{ . }}: run kubectl annotate --namespace {{ $.Release.Namespace }} secret {{ . }} helm.sh/resource-policy=keep
{{- end }}
{{- end }}
{{- end }}

{{/* Takes a value's path, its running value and its new value. */}}
{{- define "quorate.adoption.needs" -}}
{{- $running := include "quorate.scalar" (index . 1) }}
{{- if ne $running (include "quorate.scalar" (last .)) }}
the Bitnami release needs {{ first . }}={{ $running | default `""` }}: adopt it as it is, and make other changes afterwards
{{- end }}
{{- end }}

{{- define "quorate.adoption.impossible" }}
cannot adopt a Bitnami release {{ . }}: install another release, and copy the data
{{- end }}
