//! Black-box tests of Fast Leader Election and Zab: single packets, whole ensembles and fuzzing.

mod blocked_port;
mod chaos;
mod detection;
mod election;
mod empty_epoch;
mod fallback;
mod forgotten;
mod fuzz;
mod leader;
mod learner;
mod masters;
mod memberships;
mod overload;
mod reads;
mod slow_disk;
mod split;
mod support;
#[path = "../examples/three_servers.rs"]
mod three_servers;
mod transfer;
mod unleased;
