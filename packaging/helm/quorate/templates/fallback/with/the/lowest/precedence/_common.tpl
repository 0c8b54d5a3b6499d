{{/*
  APISIX finds the root password's Secret with this template, which it expects from Bitnami's etcd chart. Template names are
  global, and Helm prefers the file with the fewest directories in its path. So a real `common` chart replaces this definition.
*/}}
{{- define "common.names.fullname" -}}
{{- $values := merge (pick .Values "fullnameOverride" "nameOverride" "product") (dict "product" .Chart.Name) }}
{{- include "quorate.fullname" (dict "Release" .Release "Values" $values) }}
{{- end }}
