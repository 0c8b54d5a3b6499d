{{/*
  Completes .Values.networkPolicy from the inherited policy. Afterwards, `allowExternal` is unset only if the clients must be in
  the release's namespace.
*/}}
{{- define "quorate.resolveNetworkPolicy" -}}
{{- $policy := .Values.networkPolicy }}
{{- $inherited := .State.inherited.networkPolicy | default dict }}
{{- range $switch, $rules := dict "allowExternal" "extraIngress" "allowExternalEgress" "extraEgress" }}
{{- if and (hasKey $inherited $switch) (not (kindIs "bool" (get $policy $switch))) }}
{{- $_ := set $policy $switch (get $inherited $switch) }}
{{- $_ := set $policy $rules (concat (get $inherited $rules | default list) (get $policy $rules | default list) | uniq) }}
{{- end }}
{{- end }}

{{- /* The clients of such a Service have no namespace. */}}
{{- $isExposed := or (ne .Values.service.type "ClusterIP") .Values.service.externalIPs }}
{{- if and $isExposed (not (kindIs "bool" $policy.allowExternal)) }}{{ $_ := set $policy "allowExternal" true }}{{ end }}
{{- if not (kindIs "bool" $policy.allowExternalEgress) }}{{ $_ := set $policy "allowExternalEgress" true }}{{ end }}
{{- end }}

{{/* The values of `networkPolicy` that keep a running release's connections. Takes the root context and the namespace's policies. */}}
{{- define "quorate.runningNetworkPolicy" -}}
{{- $policies := last . }}
{{- $ := first . }}
{{- $values := dict "allowExternal" true }}
{{- $labels := include "quorate.selector" $ | fromYaml }}
{{- $own := dict }}
{{- range $policies }}
{{- $selector := .spec.podSelector.matchLabels | default dict }}
{{- $selectsMembers := and (not .spec.podSelector.matchExpressions) (deepEqual (merge (dict) $selector $labels) $labels) }}
{{- if eq .metadata.name (include "quorate.fullname" $) }}
{{- $own = .spec }}
{{- else if and $selectsMembers (has "Ingress" .spec.policyTypes) }}
{{- /* Policies add up, so that one keeps admitting its clients. */}}
{{- $_ := set $values "allowExternal" false }}
{{- end }}
{{- end }}

{{- with $own }}
{{- $peerPorts := include "quorate.peerPorts" $ | fromYaml | values | toStrings }}
{{- $rules := list }}
{{- $_ := set $values "allowExternal" (not (has "Ingress" .policyTypes)) }}
{{- range .ingress }}
{{- $ports := list }}
{{- $hasClientPort := not .ports }}
{{- range .ports }}
{{- if eq (toString .port) (include "quorate.clientPort" $) }}{{ $hasClientPort = true }}{{ end }}
{{- /* Bitnami's chart opens etcd's peer port to every client. */}}
{{- if not (has (toString .port) $peerPorts) }}{{ $ports = append $ports . }}{{ end }}
{{- end }}
{{- if and $hasClientPort (not .from) }}{{ $_ := set $values "allowExternal" true }}
{{- else if $ports }}{{ $rules = append $rules (set (deepCopy .) "ports" $ports) }}
{{- else if not .ports }}{{ $rules = append $rules . }}
{{- end }}
{{- end }}
{{- with $rules }}{{ $_ := set $values "extraIngress" . }}{{ end }}

{{- if and (has "Egress" .policyTypes) (not (has (dict) (.egress | default list))) }}
{{- $_ := set $values "allowExternalEgress" false }}
{{- $_ := set $values "extraEgress" (.egress | default list) }}
{{- end }}
{{- end }}
{{- toYaml $values }}
{{- end }}
