{{/* Compares the values with the release's running StatefulSet, if that is Bitnami's. Prints one error per line. */}}
{{- define "quorate.adoptionErrors" -}}
{{- $v := .Values }}
{{- $name := include "quorate.fullname" . }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $env := dict }}
{{- range (first .spec.template.spec.containers).env }}{{ $_ := set $env .name (.value | default "") }}{{ end }}
{{- $product := ternary "etcd" (ternary "zookeeper" "" (hasKey $env "ZOO_SERVERS")) (hasKey $env "ETCD_ON_K8S") }}
{{- $isOwn := eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" .) $.Release.Name }}
{{- /* A parent chart's release can have other StatefulSets. */}}
{{- if and $product $isOwn (or $.Chart.IsRoot (eq .metadata.name $name)) }}
{{- $running := dict "product" $product "fullnameOverride" .metadata.name "replicaCount" (toString .spec.replicas) }}
{{- $wanted := dict "product" $v.product "fullnameOverride" $name "replicaCount" (toString $v.replicaCount) }}
{{- $tls := list }}
{{- $peers := "" }}
{{- if eq $product "etcd" }}
{{- $peers = get $env "ETCD_INITIAL_ADVERTISE_PEER_URLS" }}
{{- $tls = list (hasPrefix "https" $peers) (hasPrefix "https" (get $env "ETCD_LISTEN_CLIENT_URLS")) }}
{{- $_ := set $running "auth.rbac.create" (or (hasKey $env "ETCD_ROOT_PASSWORD") (hasKey $env "ETCD_ROOT_PASSWORD_FILE")) }}
{{- $_ := set $wanted "auth.rbac.create" $v.auth.rbac.create }}
{{- else }}
{{- $peers = get $env "ZOO_SERVERS" }}
{{- $tls = list (eq (get $env "ZOO_TLS_QUORUM_ENABLE") "true") (eq (get $env "ZOO_TLS_CLIENT_ENABLE") "true") }}
{{- $_ := set $running "auth.client.enabled" (eq (get $env "ZOO_ENABLE_AUTH") "yes") }}
{{- $_ := set $wanted "auth.client.enabled" $v.auth.client.enabled }}
{{- $_ := set $running "auth.quorum.enabled" (eq (get $env "ZOO_ENABLE_QUORUM_AUTH") "yes") }}
{{- $_ := set $wanted "auth.quorum.enabled" $v.auth.quorum.enabled }}
{{- if get $env "ZOO_DATA_LOG_DIR" }}
cannot adopt a Bitnami release with dataLogDir: install another release, and copy the data
{{- end }}
{{- if not (regexMatch "^[^ ]*::1( |$)" $peers) }}
cannot adopt a Bitnami release whose server IDs do not start at 1: install another release, and copy the data
{{- end }}
{{- end }}
{{- if ne (first $tls) (last $tls) }}
cannot adopt a Bitnami release with TLS only for clients or only for peers: install another release, and copy the data
{{- else }}
{{- $_ := set $running "tls.enabled" (first $tls) }}
{{- $_ := set $wanted "tls.enabled" $v.tls.enabled }}
{{- end }}
{{- range $key, $value := $running }}
{{- if ne $value (get $wanted $key) }}
the Bitnami release needs {{ $key }}={{ $value }}: adopt it as it is, and make other changes afterwards
{{- end }}
{{- end }}
{{- if and (eq .metadata.name $name) (not (contains (printf ".%s:" (include "quorate.domain" $)) $peers)) }}
the Bitnami release's members are not in the domain {{ include "quorate.domain" $ }}: set clusterDomain as in that release
{{- end }}
{{- if dig "lifecycle" "preStop" "" (first .spec.template.spec.containers) | toJson | contains "prestop.sh" }}
the Bitnami release removes a member when its pod stops: upgrade it with removeMemberOnContainerTermination=false first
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
{{- end }}
{{- end }}
