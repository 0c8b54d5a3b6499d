apiVersion: v2
name: quorate
description: An etcd cluster or a ZooKeeper ensemble that manages its own members
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.25.0-0"
keywords: [etcd, zookeeper, raft, coordination]
annotations:
  licenses: Apache-2.0
