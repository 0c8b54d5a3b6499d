apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" (list . "") | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  ipFamilyPolicy: PreferDualStack
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - name: {{ ternary "client" "tcp-client" (eq .Values.product "etcd") }}
      port: {{ include "quorate.clientPort" . }}
      targetPort: client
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
    {{- if .Values.metrics.enabled }}
    - name: metrics
      port: {{ include "quorate.metricsPort" . }}
      targetPort: metrics
    {{- end }}
