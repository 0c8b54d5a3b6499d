{{/*
  Every template file starts with this. It replaces .Values with a copy in which defaults and Bitnami's names are resolved,
  so a parent chart still reads the values that it set. It also adds .State:

    errors, ignored     messages about rejected values, and the paths of ignored ones
    installed, running  the data of the ConfigMap "quorate.installedName", and the StatefulSet; empty in `helm template`
    isAdoption          whether the running pods are Bitnami's
    inherited           the limits and the network policy of an adopted release
*/}}
{{- define "quorate.resolve" -}}
{{- if not .State }}
{{- $given := .Values }}
{{- $_ := set . "Values" (deepCopy (omit $given)) }}
{{- $_ := set . "State" (dict "errors" list "ignored" list) }}
{{- include "quorate.setDefaults" . }}
{{- include "quorate.resolveKeys" (list . (.Files.Get "files/keys.yaml" | fromYaml) "" (omit $given "jvmFlags") "") }}
{{- if not .Chart.IsRoot }}{{ include "quorate.resolveParent" . }}{{ end }}
{{- include "quorate.adaptToOpenShift" . }}
{{- with .Values.jvmFlags }}
{{- $_ := set $.Values "extraEnvVars" (append $.Values.extraEnvVars (dict "name" "JVMFLAGS" "value" .)) }}
{{- end }}
{{- include "quorate.lookUp" . }}
{{- include "quorate.resolveNetworkPolicy" . }}
{{- if not (hasKey $given "autoCompactionRetention") }}
{{- $_ := set .Values "autoCompactionRetention" (.State.inherited.autoCompactionRetention | default "1h") }}
{{- end }}
{{- end }}
{{- end }}

{{/* Values can be absent after `helm upgrade --reuse-values` or as an empty YAML key, and Bitnami's charts use "" for a default. */}}
{{- define "quorate.setDefaults" -}}
{{- $v := .Values }}
{{- $defaults := list
  (list $v "product" (ternary "zookeeper" "etcd" (eq .Chart.Name "zookeeper")))
  (list $v "adoption" dict)
  (list $v "affinity" dict)
  (list $v "autoCompactionMode" "periodic")
  (list $v "autoCompactionRetention" 0)
  (list $v "commonAnnotations" dict)
  (list $v "commonLabels" dict)
  (list $v "containerPorts" dict)
  (list $v "extraConfig" dict)
  (list $v "extraEnvVars" list)
  (list $v "podAnnotations" dict)
  (list $v "podLabels" dict)
  (list $v "preUpgradeJob" dict)
  (list $v "shutdownDelaySeconds" 5)
  (list $v "terminationGracePeriodSeconds" 300)
  (list $v "volumePermissions" dict)
  (list $v.auth.rbac "existingSecretPasswordKey" "etcd-root-password")
  (list $v.metrics.serviceMonitor "interval" "30s")
  (list $v.persistence "accessModes" (list "ReadWriteOnce"))
  (list $v.service "nodePorts" dict)
  (list $v.service "ports" dict)
}}
{{- range $defaults }}
{{- if has (get (first .) (index . 1) | toJson) (list "null" `""`) }}{{ $_ := set (first .) (index . 1) (last .) }}{{ end }}
{{- end }}
{{- end }}

{{/* Applies files/keys.yaml to a map. Takes the root context, that file, the map's path, the map, and its entry in `rejected`. */}}
{{- define "quorate.resolveKeys" -}}
{{- $root := index . 0 }}
{{- $keys := index . 1 }}
{{- $tls := $root.Values.tls }}
{{- range $key, $value := index . 3 }}
{{- $path := print (index $ 2) $key }}
{{- $advice := ternary "" (get $keys.rejected $path | default (index $ 4)) (has $path $keys.harmless) }}
{{- $error := "" }}
{{- if or (has $path $keys.own) (kindIs "invalid" $value) }}
{{- else if kindIs "map" $value }}
  {{- include "quorate.resolveKeys" (list $root $keys (print $path ".") $value $advice) }}
{{- else if hasKey $keys.aliases $path }}
  {{- $target := get $keys.aliases $path }}
  {{- $map := $root.Values }}
  {{- range initial $target }}{{ $map = get $map . }}{{ end }}
  {{- $unset := list "" "false" }}
  {{- $old := include "quorate.scalar" (get $map (last $target)) }}
  {{- $new := include "quorate.scalar" $value }}
  {{- if has $new $unset }}
  {{- else if has $old $unset }}{{ $_ := set $map (last $target) $value }}
  {{- else if ne $old $new }}{{ $error = printf "%s contradicts %s: give both the same value" $path (join "." $target) }}
  {{- end }}
{{- else if has $path $keys.schemes }}
  {{- if ne (toString $value) (toString $tls.enabled) }}
  {{- $error = printf "%s contradicts tls.enabled, so the application could not connect: give both the same value" $path }}
  {{- end }}
{{- else if hasKey $keys.needsTls $path }}
  {{- $needed := get $keys.needsTls $path }}
  {{- if and $value (not (get $tls $needed)) }}{{ $error = printf "%s has no effect alone: set tls.%s=true" $path $needed }}{{ end }}
{{- else if hasKey $keys.fixed $path }}
  {{- $fixed := get $keys.fixed $path | toString }}
  {{- if ne (toString $value) $fixed }}{{ $error = printf "%s=%v is not supported: set it to %s" $path $value $fixed }}{{ end }}
{{- else if and $advice $value }}
  {{- $error = printf "%s is not supported, and ignoring it could endanger data or access: %s" $path $advice }}
{{- else if $root.Chart.IsRoot }}
  {{- $error = printf "unknown value %s: remove it, or see values.yaml for its name" $path }}
{{- else if not (has (toJson $value) (list `""` "[]")) }}
  {{- $_ := set $root.State "ignored" (append $root.State.ignored $path) }}
{{- end }}
{{- with $error }}{{ $_ := set $root.State "errors" (append $root.State.errors .) }}{{ end }}
{{- end }}
{{- end }}

{{/* The values that only a parent chart sets. */}}
{{- define "quorate.resolveParent" -}}
{{- $v := .Values }}
{{- /* Milvus derives the members' host names from `name`. */}}
{{- if and $v.name (not (or $v.nameOverride $v.fullnameOverride)) }}
{{- $_ := set $v "nameOverride" $v.name }}
{{- $_ := set .State "ignored" (without .State.ignored "name") }}
{{- end }}
{{- /* These images cannot run `quorate pod`. */}}
{{- if regexMatch "(^|/)(bitnami[a-z]*|milvusdb|openebs)/(etcd|zookeeper)$" $v.image.repository }}
{{- $_ := set $v.image "repository" "quorate" }}
{{- $_ := set $v.image "tag" "" }}
{{- $_ := set .State "ignored" (concat .State.ignored (list "image.repository" "image.tag") | sortAlpha) }}
{{- end }}
{{- end }}

{{/* OpenShift rejects a pod with fixed IDs. Bitnami's parent charts set this value to `auto`. */}}
{{- define "quorate.adaptToOpenShift" -}}
{{- $mode := (((.Values.global).compatibility).openshift).adaptSecurityContext | toString }}
{{- if or (eq $mode "force") (and (eq $mode "auto") (.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
{{- $_ := set .Values.podSecurityContext "enabled" false }}
{{- end }}
{{- end }}

{{/* Reads what is installed. */}}
{{- define "quorate.lookUp" -}}
{{- $name := include "quorate.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $running := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $_ := set .State "running" $running }}
{{- $_ := set .State "installed" (dig "data" dict (lookup "v1" "ConfigMap" $namespace (include "quorate.installedName" .))) }}

{{- /* After `kubectl delete statefulset --cascade=orphan`, only the Services and pods remain. */}}
{{- $selector := dig "spec" "selector" "matchLabels" dict $running }}
{{- with or $selector (dig "spec" "selector" dict (lookup "v1" "Service" $namespace (print $name "-headless"))) }}
{{- $_ := set $.Values.adoption "legacySelector" (not (hasKey . "app.kubernetes.io/component")) }}
{{- end }}

{{- $inherited := .State.installed.inherited | default "" }}
{{- with (or (dig "spec" "template" dict $running) (lookup "v1" "Pod" $namespace (print $name "-0"))).spec }}
{{- $env := include "quorate.runningEnv" (list $ .) | fromJson }}
{{- if include "quorate.bitnamiProduct" $env }}
{{- $_ := set $.State "isAdoption" true }}
{{- $inherited = include "quorate.limits" $env }}
{{- end }}
{{- end }}
{{- $_ := set .State "inherited" (fromYaml $inherited) }}

{{- /* A release of chart 0.4.0 or older has no `format`, and admitted all namespaces by default. Its values have its other rules. */}}
{{- if or .State.isAdoption (and $running (not .State.installed.format)) }}
{{- $policies := (lookup "networking.k8s.io/v1" "NetworkPolicy" $namespace "").items }}
{{- $policy := include "quorate.runningNetworkPolicy" (list . $policies) | fromYaml }}
{{- if .State.isAdoption }}{{ $_ := set .State.inherited "networkPolicy" $policy }}
{{- else if $policy.allowExternal }}{{ $_ := set .State.inherited "networkPolicy" (pick $policy "allowExternal") }}
{{- end }}
{{- end }}
{{- end }}
