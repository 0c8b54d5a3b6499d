//! Data directories, snapshots and clusters that are shared with the build in `QUORATE_OTHER_BINARY`: an earlier release, or this
//! one for another architecture. `cargo xtask prove upgrades architectures` provides them.

mod etcd;
mod zookeeper;

use std::path::PathBuf;

/// `None` is the binary under test.
type Build = Option<PathBuf>;

/// Three members that have not started yet.
trait Members {
    fn new() -> Self;
    fn start(&mut self, index: usize, build: &Build);
    /// Waits until all running members serve.
    fn wait_serving(&self);
    fn stop(&mut self, index: usize);
    fn kill_all(&mut self);
    /// Writes every kind of state through one member, in more transactions than the members keep after a snapshot.
    fn write(&self, index: usize, round: usize);
    /// Returns all state that one member serves.
    fn dump(&self, index: usize) -> String;
    /// Makes the running members drop the start of their logs.
    fn trim_logs(&mut self) {}
    fn has_installed_snapshot(&self, index: usize) -> bool;
}

fn other_build() -> Build {
    Some(std::env::var_os("QUORATE_OTHER_BINARY").expect("QUORATE_OTHER_BINARY names another build").into())
}

fn start_all(members: &mut impl Members, build: &Build) {
    (0..3).for_each(|index| members.start(index, build));
    members.wait_serving();
}

fn assert_all_serve(members: &impl Members, expected: &str) {
    (0..3).for_each(|index| assert_eq!(members.dump(index), expected, "member {index}"));
}

/// No member of the first build is left to supply the data.
fn data_opens_whole_after_a_kill<M: Members>(from: &Build, to: &Build) {
    let mut members = M::new();
    start_all(&mut members, from);
    members.write(0, 0);
    let written = members.dump(0);
    assert_all_serve(&members, &written);
    members.kill_all();
    start_all(&mut members, to);
    assert_all_serve(&members, &written);
    members.write(1, 1);
    assert_ne!(members.dump(2), written);
}

fn members_are_replaced_one_at_a_time<M: Members>(from: &Build, to: &Build) {
    let mut members = M::new();
    start_all(&mut members, from);
    members.write(0, 3);
    for index in 0..3 {
        let written = members.dump(index);
        members.stop(index);
        members.start(index, to);
        members.wait_serving();
        assert_all_serve(&members, &written);
        members.write(index, index);
    }
    assert_all_serve(&members, &members.dump(0));
}

fn a_late_member_installs_a_snapshot<M: Members>(from: &Build, to: &Build) {
    let mut members = M::new();
    (0..2).for_each(|index| members.start(index, from));
    members.wait_serving();
    members.write(0, 0);
    members.trim_logs();
    let written = members.dump(0);
    members.start(2, to);
    members.wait_serving();
    assert_all_serve(&members, &written);
    assert!(members.has_installed_snapshot(2));
}

fn all_scenarios<M: Members>(from: &Build, to: &Build) {
    data_opens_whole_after_a_kill::<M>(from, to);
    members_are_replaced_one_at_a_time::<M>(from, to);
    a_late_member_installs_a_snapshot::<M>(from, to);
}

mod from_the_other_build {
    use super::*;

    #[test]
    #[ignore = "run by `cargo xtask prove`"]
    fn etcd_keeps_all_state() {
        all_scenarios::<etcd::Etcd>(&other_build(), &None);
    }

    #[test]
    #[ignore = "run by `cargo xtask prove`"]
    fn zookeeper_keeps_all_state() {
        all_scenarios::<zookeeper::ZooKeeper>(&other_build(), &None);
    }
}

mod to_the_other_build {
    use super::*;

    #[test]
    #[ignore = "run by `cargo xtask prove`"]
    fn etcd_keeps_all_state() {
        all_scenarios::<etcd::Etcd>(&None, &other_build());
    }

    #[test]
    #[ignore = "run by `cargo xtask prove`"]
    fn zookeeper_keeps_all_state() {
        all_scenarios::<zookeeper::ZooKeeper>(&None, &other_build());
    }
}
