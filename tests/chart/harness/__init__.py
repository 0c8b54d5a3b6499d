"""A Kubernetes cluster with one node, for testing the Helm chart. It needs root, iproute2, nftables and openssl.

The control plane, the kubelet, kube-proxy, containerd, runc, the CNI plugins, CoreDNS, Helm and kubectl are the real programs.
This package adds a volume provisioner and the enforcement of NetworkPolicies, which none of them provides.

Start with `cluster.Cluster`, in a process that runs under `isolate.sh`.
"""
