//! Tests for both products: certificates, host failures, upgrades, systemd units, manifests and the manual.

pub mod alerts;
pub mod backup;
pub mod certificate_expiry;
pub mod compatibility;
pub mod corruption;
pub mod dead_host;
pub mod diagnosis;
pub mod elections;
pub mod environments;
pub mod examples;
pub mod faults;
pub mod manual;
pub mod originals;
pub mod other_builds;
pub mod peer_certificates;
pub mod pods;
pub mod sites;
pub mod slow_connections;
pub mod systemd;
pub mod upgrade;
pub mod zookeeper_runbooks;
