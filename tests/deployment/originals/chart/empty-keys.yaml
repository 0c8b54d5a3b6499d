# Keys whose entries were commented out. Helm removes such a key, with its default.
affinity:
extraConfig:
extraEnvVars:
extraVolumeMounts:
extraVolumes:
nodeSelector:
podAnnotations:
podLabels:
priorityClassName:
tolerations:
topologySpreadConstraints:
