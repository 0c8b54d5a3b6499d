"""A Kubernetes cluster on one machine, for testing the Helm chart. It needs root, iproute2 and openssl.

etcd, kube-apiserver, kube-controller-manager, kube-scheduler, Helm and kubectl are the real programs. This package stands in
for the kubelet, the container runtime, the volume provisioner, kube-proxy, the network plugin and the cluster DNS.

Start with `cluster.Cluster`.
"""
