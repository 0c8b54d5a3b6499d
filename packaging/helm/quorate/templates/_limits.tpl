{{/* The limits that an adoption carries over, from the variables of Bitnami's container. */}}
{{- define "quorate.limits" -}}
{{- $etcd := list "QUOTA_BACKEND_BYTES" "MAX_(REQUEST_BYTES|TXN_OPS|CONCURRENT_STREAMS)" "HEARTBEAT_INTERVAL" "ELECTION_TIMEOUT"
  "SNAPSHOT_COUNT" "GRPC_KEEPALIVE_.*" "(EXPERIMENTAL_)?WATCH_PROGRESS_NOTIFY_INTERVAL" "AUTH_TOKEN_TTL" "TLS_MIN_VERSION" }}
{{- $zookeeper := dict "ZOO_TICK_TIME" "tickTime" "ZOO_INIT_LIMIT" "initLimit" "ZOO_SYNC_LIMIT" "syncLimit"
  "ZOO_MAX_CNXNS" "maxCnxns" "ZOO_MAX_CLIENT_CNXNS" "maxClientCnxns" "ZOO_MAX_SESSION_TIMEOUT" "maxSessionTimeout"
  "ZOO_SNAPCOUNT" "snapCount" "ZOO_PRE_ALLOC_SIZE" "preAllocSize" "ZOO_4LW_COMMANDS_WHITELIST" "4lw.commands.whitelist" }}
{{- $env := dict }}
{{- $config := dict }}
{{- range $name, $value := . }}
{{- if not $value }}
{{- else if regexMatch (printf "^ETCD_(%s)$" (join "|" $etcd)) $name }}{{ $_ := set $env $name $value }}
{{- else if hasKey $zookeeper $name }}{{ $_ := set $config (get $zookeeper $name) (nospace $value) }}
{{- end }}
{{- end }}
{{- $flags := list .JAVA_TOOL_OPTIONS .SERVER_JVMFLAGS .JVMFLAGS | compact | join " " }}
{{- $pattern := "-D(jute\\.maxbuffer|zookeeper\\.(jute\\.maxbuffer\\.extrasize|globalOutstandingLimit|maxCnxns|extendedTypesEnabled|enforceQuota))=\\w+" }}
{{- /* This chart's default retention would delete history that the release has kept. */}}
{{- $retention := ternary (.ETCD_AUTO_COMPACTION_RETENTION | default "0") "" (eq (include "quorate.bitnamiProduct" .) "etcd") }}
{{- $jvmFlags := regexFindAll $pattern $flags -1 | join " " }}
{{- range $key, $value := dict "env" $env "config" $config "jvmFlags" $jvmFlags "autoCompactionRetention" $retention }}
{{- if $value }}
{{ toYaml (dict $key $value) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The product, if these are the variables of Bitnami's container. */}}
{{- define "quorate.bitnamiProduct" -}}
{{- if hasKey . "QUORATE_POD_NAME" }}
{{- else if hasKey . "ETCD_INITIAL_ADVERTISE_PEER_URLS" }}etcd
{{- else if hasKey . "ZOO_SERVERS" }}zookeeper
{{- end }}
{{- end }}

{{/* A container's variables as JSON. Takes the root context and a pod's spec. Follows references only for Bitnami's container. */}}
{{- define "quorate.runningEnv" -}}
{{- $namespace := (first .).Release.Namespace }}
{{- $container := first (last .).containers }}
{{- $env := dict }}
{{- range $container.env }}{{ $_ := set $env .name (.value | default "") }}{{ end }}
{{- if include "quorate.bitnamiProduct" $env }}
{{- range $variable := $container.env }}
{{- with (.valueFrom).configMapKeyRef }}
{{- $_ := set $env $variable.name (dig "data" .key "" (lookup "v1" "ConfigMap" $namespace .name)) }}
{{- end }}
{{- with (.valueFrom).secretKeyRef }}
{{- $_ := set $env $variable.name (dig "data" .key "" (lookup "v1" "Secret" $namespace .name) | b64dec) }}
{{- end }}
{{- end }}
{{- /* `env` takes precedence, and then the last source. */}}
{{- range $container.envFrom | default list | reverse }}
{{- $isSecret := hasKey . "secretRef" }}
{{- range $name, $value := (lookup "v1" (ternary "Secret" "ConfigMap" $isSecret) $namespace (or .secretRef .configMapRef).name).data }}
{{- if not (hasKey $env $name) }}{{ $_ := set $env $name (ternary (b64dec $value) $value $isSecret) }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- toJson $env }}
{{- end }}
