# The addresses and credentials, derived in the ways in which real parents do.
apiVersion: v1
kind: ConfigMap
metadata:
  name: application
data:
  {{- if .Values.etcd.enabled }}
  etcdService: {{ .Release.Name }}-{{ .Values.etcd.name }}
  etcdPort: {{ quote .Values.etcd.service.port }}
  etcdSecret: {{ include "common.names.fullname" .Subcharts.etcd }}
  {{- end }}
  {{- if .Values.zookeeper.enabled }}
  zookeeperService: {{ .Release.Name }}-zookeeper-headless
  zookeeperPort: {{ quote .Values.zookeeper.containerPorts.client }}
  {{- end }}
