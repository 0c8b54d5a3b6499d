//! Black-box Raft tests: the paper's rules, cluster scenarios and fuzzing.

mod changes;
mod chaos;
mod check_quorum;
mod cluster;
mod divergence;
mod flow;
mod hostile;
mod noise;
mod paper;
mod reads;
mod split_votes;
mod support;
#[path = "../examples/three_members.rs"]
mod three_members;
mod unconfirmed_reads;
mod votes;
mod witness;
