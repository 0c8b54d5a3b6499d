//! Re-enacts what each installer does to etcd: install, restart, grow, replace a member, back up
//! and restore.
//!
//! The settings, the order of the steps, and the files and texts that are checked follow the
//! installers' sources. Where an installer links Go etcd's libraries, Go's etcdctl stands in for
//! them. docs/etcd/setup.md lists the versions.

mod bitnami;
mod kubeadm;
mod kubespray;
mod nodes;
mod rke2;
mod talos;
