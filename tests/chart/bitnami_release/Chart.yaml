apiVersion: v2
name: bitnami-release
description: Re-enacts the objects of Bitnami's charts etcd 12 and zookeeper 13 that matter to an adoption
version: 1.0.0
