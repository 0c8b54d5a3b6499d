{{- include "quorate.resolve" . -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "" dict .Values.service.annotations) | nindent 2 }}
spec:
  {{- $service := .Values.service }}
  {{- $isExternal := ne $service.type "ClusterIP" }}
  {{- $fields := list "type" "clusterIP" "externalIPs" "sessionAffinity" }}
  {{- if $isExternal }}{{ $fields = append $fields "externalTrafficPolicy" }}{{ end }}
  {{- if eq $service.type "LoadBalancer" }}
  {{- $fields = concat $fields (list "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges") }}
  {{- end }}
  {{- range $field := $fields }}
  {{- with get $service $field }}
  {{ $field }}: {{ toJson . }}
  {{- end }}
  {{- end }}
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - name: {{ ternary "client" "tcp-client" (eq .Values.product "etcd") }}
      port: {{ include "quorate.servicePort" . }}
      targetPort: client
      {{- with and $isExternal (include "quorate.givenPort" (list . $service.nodePorts)) }}
      nodePort: {{ . }}
      {{- end }}
---
# Gives each member a DNS name that its peers can resolve before it is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "-headless" (dict "quorate/service" "headless")) | nindent 2 }}
spec:
  type: ClusterIP
  clusterIP: None
  publishNotReadyAddresses: true
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "quorate.selector" . | nindent 4 }}
  {{- $prefix := ternary "" "tcp-" (eq .Values.product "etcd") }}
  ports:
    - name: {{ $prefix }}client
      port: {{ include "quorate.clientPort" . }}
      targetPort: client
    {{- range $name, $port := include "quorate.peerPorts" . | fromYaml }}
    - name: {{ $prefix }}{{ $name }}
      port: {{ $port }}
      targetPort: {{ $name }}
    {{- end }}
    - name: pod
      port: 2390
      targetPort: pod
    # Nothing listens here. The last digit of the SRV record's port gives files/pre-stop.sh the size.
    - name: size
      port: 2391
      targetPort: {{ add 23900 .Values.replicaCount }}
    {{- if .Values.metrics.enabled }}
    - name: metrics
      port: {{ include "quorate.metricsPort" . }}
      targetPort: metrics
    {{- end }}
