//! Tests for both products: certificates, upgrades, systemd units, manifests and the manual.

pub mod alerts;
pub mod alerts_on_members;
pub mod ca_rotation;
pub mod certificate_expiry;
pub mod compatibility;
pub mod environments;
pub mod examples;
pub mod manual;
pub mod originals;
pub mod peer_certificates;
pub mod pods;
pub mod settings;
pub mod slow_connections;
pub mod systemd;
pub mod three_hosts;
pub mod upgrade;
pub mod zookeeper_runbooks;
