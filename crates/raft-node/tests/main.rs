//! Clusters of members in one process, on real sockets and files.

mod addresses;
mod backup;
mod blocking;
mod bootstrap;
mod calls;
mod cluster;
mod directory;
mod membership;
mod peers;
mod persistence;
mod recovery;
mod redb_store;
mod status;

#[test]
fn manual_contains_the_examples() {
    let manual = include_str!("../README.md");
    assert!(manual.contains(include_str!("../examples/key_value.rs")));
    assert!(manual.contains(include_str!("../examples/election.rs")));
    assert!(manual.contains(include_str!("redb_store.rs")));
}
