//! SIGQUIT (`kill -3`), which operators send to diagnose a hung member.

use crate::support::{Cluster, Kind, signal, wait};
use rustix::process::Signal;

#[test]
fn sigquit_dumps_state_and_member_keeps_running() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let member = &cluster.members[0];
    for count in 1..=2 {
        signal(member.pid(), Signal::QUIT);
        wait("the dump", || member.log_text().matches("recent decisions:").count() == count);
    }

    let log = member.log_text();
    for text in
        ["SIGQUIT: thread dump of process", "thread dump: ", ": leader, term ", "log: committed "]
    {
        assert!(log.contains(text), "{text}: {log}");
    }
    member.wait_healthy();
}
