//! Tests that need the original servers or third-party clients.

pub mod certificate_chains;
pub mod chart;
pub mod client_matrix;
pub mod dashboards;
pub mod etcd_runbooks;
pub mod kubernetes;
pub mod manifests;
pub mod manual;
pub mod rust_clients;
pub mod suites;
