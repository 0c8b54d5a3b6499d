apiVersion: v2
name: parent
description: An application that was written for Bitnami's charts. The tests copy Quorate's chart to charts/quorate.
version: 1.0.0
dependencies:
  - {name: quorate, version: ">=0.0.0-0", alias: etcd, condition: etcd.enabled}
  - {name: quorate, version: ">=0.0.0-0", alias: zookeeper, condition: zookeeper.enabled}
