//! Raft from outside: the paper sentence by sentence, clusters, noise.

mod changes;
mod chaos;
mod cluster;
mod flow;
mod former_names;
mod hostile;
#[cfg(feature = "mutants")]
mod mutants;
mod noise;
mod paper;
mod reads;
mod support;
#[path = "../examples/three_members.rs"]
mod three_members;
mod votes;
