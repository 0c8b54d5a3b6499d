//! SIGQUIT (`kill -3`), which operators send to diagnose a hung server.

use crate::support::signal;
use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind};
use rustix::process::Signal;

#[test]
fn sigquit_dumps_state_and_server_keeps_running() {
    let ensemble = Ensemble::start(&[Kind::Quorate; 3]);
    let leader = ensemble.leader();
    let follower = &ensemble.servers[(leader + 1) % 3];
    for server in &ensemble.servers {
        signal(server.pid(), Signal::QUIT);
    }
    let logged = |server: usize, text: &str| ensemble.servers[server].log().contains(text);
    wait("the leader's dump", || logged(leader, "recent decisions:"));
    let log = ensemble.servers[leader].log();
    for text in [
        "SIGQUIT: thread dump of process",
        "thread log: ",
        ": leader, epoch 1",
        "; serving clients",
        "synced, acknowledged 0x1000000",
        "clients: ",
    ] {
        assert!(log.contains(text), "{text}: {log}");
    }
    wait("the follower's dump", || {
        follower.log().contains(&format!("follower of server {}, epoch 1", leader + 1))
    });

    ensemble.wait_serving();
    signal(follower.pid(), Signal::QUIT);
    wait("the follower's second dump", || follower.log().matches("recent decisions:").count() == 2);
}
