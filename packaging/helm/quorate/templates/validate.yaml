{{- include "quorate.resolve" . -}}
{{- /* Rejects the combinations of values that values.schema.json cannot explain. Renders nothing. */}}
{{- $v := .Values }}
{{- $name := include "quorate.fullname" . }}
{{- $errors := .State.errors }}

{{- /* Kubernetes appends 11 characters to a StatefulSet's name in a label of at most 63. */}}
{{- if not (regexMatch "^[a-z]([a-z0-9-]{0,50}[a-z0-9])?$" $name) }}
{{- $errors = append $errors (printf "invalid name %q: set fullnameOverride to at most 52 letters, digits and hyphens, starting with a letter" $name) }}
{{- end }}

{{- /* Values of the other product. */}}
{{- $foreign := dict }}
{{- if eq $v.product "etcd" }}
{{- $foreign = dict "auth.client" $v.auth.client.enabled "auth.quorum" $v.auth.quorum.enabled "extraConfig" $v.extraConfig }}
{{- $_ := set $foreign "autopurge" (or (ne (int $v.autopurge.purgeInterval) 1) (ne (int $v.autopurge.snapRetainCount) 3)) }}
{{- else }}
{{- $foreign = dict "auth.rbac" $v.auth.rbac.create "auth.token" $v.auth.token.privateKey.existingSecret }}
{{- $_ := set $foreign "autoCompactionMode" (ne $v.autoCompactionMode "periodic") }}
{{- $_ := set $foreign "autoCompactionRetention" (ne (toString $v.autoCompactionRetention) "1h") }}
{{- end }}
{{- range $key, $isSet := $foreign }}
{{- if $isSet }}
{{- $errors = append $errors (printf "%s does not apply to product=%s: remove it, or change the product" $key $v.product) }}
{{- end }}
{{- end }}
{{- if and (eq $v.autoCompactionMode "revision") (not (regexMatch "^[0-9]+$" (include "quorate.scalar" $v.autoCompactionRetention))) }}
{{- $errors = append $errors "autoCompactionMode=revision needs a number of revisions in autoCompactionRetention" }}
{{- end }}

{{- /* TLS. */}}
{{- with $v.tls }}
{{- if and .enabled (eq (empty .existingSecret) (empty .certManager.issuerRef)) }}
{{- $errors = append $errors "tls.enabled needs a certificate: set either tls.existingSecret or tls.certManager.issuerRef" }}
{{- end }}
{{- if and (not .enabled) (or .existingSecret .certManager.issuerRef .clientAuth) }}
{{- $errors = append $errors "tls has settings, but is not enabled: set tls.enabled=true, or remove them" }}
{{- end }}
{{- if and (values .certManager | compact) (not .certManager.issuerRef.name) }}
{{- $errors = append $errors "tls.certManager needs an issuer: set tls.certManager.issuerRef.name" }}
{{- end }}
{{- end }}

{{- /* Authentication. The chart generates no password, because `helm template` would generate another at every run. */}}
{{- with $v.auth.rbac }}
{{- if and .create (eq (empty .rootPassword) (empty .existingSecret)) }}
{{- $errors = append $errors "auth.rbac.create needs a password: set either auth.rbac.rootPassword or auth.rbac.existingSecret" }}
{{- end }}
{{- if not (or .create $v.tls.clientAuth (dig "allowNoneAuthentication" true .)) }}
{{- $errors = append $errors "auth.rbac.allowNoneAuthentication=false needs authentication: set auth.rbac.create=true" }}
{{- end }}
{{- if and (not .create) (or .rootPassword .existingSecret) }}
{{- $errors = append $errors "auth.rbac has a password, but is not enabled: set auth.rbac.create=true, or remove the password" }}
{{- end }}
{{- end }}
{{- with $v.auth.token }}
{{- if and (not .privateKey.existingSecret) (or (ne .signMethod "RS256") (ne .ttl "10m") (ne .privateKey.filename "jwt-token.pem")) }}
{{- $errors = append $errors "auth.token has settings, but no key: set auth.token.privateKey.existingSecret, or remove them" }}
{{- end }}
{{- end }}
{{- range $key, $role := dict "client" "client" "quorum" "learner" }}
{{- $auth := get $v.auth $key }}
{{- $user := get $auth (print $role "User") }}
{{- $password := get $auth (print $role "Password") }}
{{- $users := regexSplit "[,; ]+" $auth.serverUsers -1 | compact }}
{{- $passwords := regexSplit "[,; ]+" $auth.serverPasswords -1 | compact }}
{{- if and (eq $v.product "etcd") (eq $key "client") $auth.existingSecret }}
{{- $errors = append $errors "auth.client.existingSecret does not apply to product=etcd: name the certificate's Secret in tls.existingSecret" }}
{{- else if not $auth.enabled }}
{{- if or $user $password $users $passwords $auth.existingSecret }}
{{- $errors = append $errors (printf "auth.%s has settings, but is not enabled: set auth.%[1]s.enabled=true, or remove them" $key) }}
{{- end }}
{{- else if not $user }}
{{- $errors = append $errors (printf "auth.%s.enabled needs a user: set auth.%[1]s.%sUser" $key $role) }}
{{- else if or (eq (empty $password) (empty $auth.existingSecret)) (and $auth.existingSecret $passwords) }}
{{- $errors = append $errors (printf "auth.%s.enabled needs passwords: set either auth.%[1]s.%sPassword or auth.%[1]s.existingSecret" $key $role) }}
{{- else if and $password (or (ne (len $users) (len $passwords)) (contains "\n" $auth.serverPasswords)) }}
{{- $errors = append $errors (printf "auth.%s.serverPasswords needs one password for each of serverUsers, without commas, semicolons, spaces or newlines" $key) }}
{{- else if $password }}
{{- range $index, $other := $users }}
{{- if and (eq $other $user) (ne (index $passwords $index) $password) }}
{{- $errors = append $errors (printf "auth.%s has two passwords for the user %s: remove the user from serverUsers" $key $user) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Backup and restore. */}}
{{- range $key, $url := dict "backup.url" $v.backup.url "restore.url" $v.restore.url }}
{{- if and (hasPrefix "/" $url) (not $v.backup.existingClaim) }}
{{- $errors = append $errors (printf "%s is a directory: set backup.existingClaim to a claim that all members can mount" $key) }}
{{- end }}
{{- end }}
{{- if and (or $v.backup.existingSecret $v.backup.existingClaim) (not (or $v.backup.url $v.restore.url)) }}
{{- $errors = append $errors "backup has settings, but no archive: set backup.url, or remove them" }}
{{- end }}
{{- with $v.networkPolicy }}
{{- if and .enabled (not (or .allowExternalEgress .extraEgress)) (or (hasPrefix "s3:" $v.backup.url) (hasPrefix "s3:" $v.restore.url)) }}
{{- $errors = append $errors "networkPolicy.allowExternalEgress=false blocks S3: allow it in networkPolicy.extraEgress" }}
{{- end }}
{{- end }}
{{- range $key, $value := dict "toTime" $v.restore.toTime "toPoint" $v.restore.toPoint "timeline" (include "quorate.restoreTimeline" $) }}
{{- if and $value (not $v.restore.url) }}
{{- $errors = append $errors (printf "restore.%s needs an archive: set restore.url" $key) }}
{{- end }}
{{- end }}
{{- if and $v.restore.toTime $v.restore.toPoint }}
{{- $errors = append $errors "restore.toTime and restore.toPoint exclude each other: remove one" }}
{{- end }}

{{- range list "serviceMonitor" "prometheusRule" "dashboard" }}
{{- if and (get $v.metrics .).enabled (not $v.metrics.enabled) }}
{{- $errors = append $errors (printf "metrics.%s.enabled needs metrics: set metrics.enabled=true" .) }}
{{- end }}
{{- end }}
{{- if and (eq $v.podAntiAffinityPreset "hard") (hasKey $v.affinity "podAntiAffinity") }}
{{- $errors = append $errors "affinity.podAntiAffinity replaces podAntiAffinityPreset: remove one of them" }}
{{- end }}

{{- /* Settings that the chart or `quorate pod` controls. */}}
{{- $variables := list }}
{{- range include "quorate.memberEnv" . | fromYamlArray }}{{ $variables = append $variables .name }}{{ end }}
{{- range $v.extraEnvVars }}
{{- if or (has .name $variables) (regexMatch "^(QUORATE_POD_|ETCD_INITIAL_(CLUSTER|ADVERTISE)|ETCD_(NAME|CONFIG_FILE|FORCE_NEW_CLUSTER)$)" .name) }}
{{- $errors = append $errors (printf "extraEnvVars sets %s, which the chart controls or which is set twice: remove it" .name) }}
{{- else if regexMatch "^(ZOO_|ALLOW_(NONE_AUTHENTICATION|ANONYMOUS_LOGIN)$|ETCD_ROOT_PASSWORD)" .name }}
{{- $errors = append $errors (printf "extraEnvVars sets %s, which only the scripts of other images read: use extraConfig or auth" .name) }}
{{- end }}
{{- $variables = append $variables .name }}
{{- end }}
{{- range $key, $_ := $v.extraConfig }}
{{- if regexMatch "^(server\\..*|dataDir|dataLogDir|clientPort|secureClientPort|sslQuorum|reconfigEnabled|standaloneEnabled|dynamicConfigFile|peerType)$" $key }}
{{- $errors = append $errors (printf "extraConfig sets %s, which the chart controls: remove it" $key) }}
{{- end }}
{{- end }}
{{- range $key, $value := include "quorate.memberLabels" . | fromYaml }}
{{- if ne (dig $key $value $v.podLabels) $value }}
{{- $errors = append $errors (printf "podLabels sets %s, which selects the pods: remove it" $key) }}
{{- end }}
{{- end }}
{{- $reserved := concat (include "quorate.peerPorts" . | fromYaml | values) (list 2390 2391 (include "quorate.metricsPort" .)) }}
{{- if has (include "quorate.clientPort" .) (toStrings $reserved) }}
{{- $errors = append $errors (printf "containerPorts sets %s, which the chart uses: choose another port" (include "quorate.clientPort" .)) }}
{{- end }}
{{- if ge (int $v.shutdownDelaySeconds) (int $v.terminationGracePeriodSeconds) }}
{{- $errors = append $errors "shutdownDelaySeconds leaves no time for the shutdown: raise terminationGracePeriodSeconds" }}
{{- end }}
{{- if and $v.volumePermissions.enabled (not $v.podSecurityContext.enabled) }}
{{- $errors = append $errors "volumePermissions.enabled needs a user: set podSecurityContext.enabled=true" }}
{{- end }}

{{- /*
  Changes that the running cluster would not survive. `helm template` looks up nothing. There, the Job in check.yaml
  compares the identity, and an adoption with the wrong size or TLS setting stops before it has replaced a second pod.
*/}}
{{- with .State.installed.identity }}
{{- if ne . (include "quorate.identity" $) }}
{{- $errors = append $errors (printf "a running cluster cannot change from %q to %q: restore the previous values, or install another release from a backup" . (include "quorate.identity" $)) }}
{{- end }}
{{- if and $v.replicaCount (not $.State.installed.replicas) }}
{{- $size := dig "data" "size" 0 (lookup "v1" "ConfigMap" $.Release.Namespace (print $name "-size")) | int }}
{{- if lt (int $v.replicaCount) $size }}
{{- $errors = append $errors (printf "the cluster was stopped with %d members: set replicaCount=%[1]d, and scale down afterwards" $size) }}
{{- end }}
{{- end }}
{{- end }}
{{- if .Release.IsUpgrade }}
{{- $errors = concat $errors (include "quorate.adoptionErrors" . | splitList "\n" | compact) }}
{{- end }}

{{- if $errors }}
{{- fail (printf "invalid values:\n- %s" (join "\n- " $errors)) }}
{{- end }}
