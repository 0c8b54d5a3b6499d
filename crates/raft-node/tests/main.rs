//! Clusters of members in one process, on real sockets and files.

mod addresses;
mod backup;
mod bootstrap;
mod calls;
mod cluster;
mod directory;
mod membership;
mod peers;
mod recovery;
mod status;

#[test]
fn manual_contains_the_examples() {
    let manual = include_str!("../../../docs/raft-node.md");
    assert!(manual.contains(include_str!("../examples/key_value.rs")));
    assert!(manual.contains(include_str!("../examples/election.rs")));
}
