//! A ZooKeeper ensemble with data, sequence numbers, ACLs, a container and a quota.

use crate::harness::Cluster;
use crate::support::zookeeper::Server;
use crate::support::{run_as, wait};
use std::fs;

/// Runs zkCli commands as the super user, and returns the output without the greeting.
fn zk_cli(address: &str, commands: &str) -> String {
    let input = format!("addauth digest super:super\nsync /\n{commands}");
    let output = run_as("zkCli.sh", &["-server", address], &input);
    output.split_once("Sync is OK\n").expect("the sync succeeds").1.to_owned()
}

/// 25df464 rejects this key.
pub fn remove_threads_setting(cluster: &Cluster) {
    for server in &cluster.members.zookeeper().servers {
        let config = fs::read_to_string(&server.config).expect("read zoo.cfg");
        fs::write(&server.config, config.replace("\nthreads=", "\n#threads="))
            .expect("write zoo.cfg");
    }
}

pub fn write(address: &str, round: usize) {
    let mut commands = format!(
        "create /round{round}\ncreate -c /round{round}/container\nsetquota -n 500 /round{round}\n"
    );
    commands += &format!(
        "create /round{round}/container/closed secret digest:u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=:r\n"
    );
    commands.extend(
        (1..=50).map(|length| format!("create -s /round{round}/n- {}\n", "ü".repeat(length))),
    );
    commands.extend((0..600).map(|version| format!("set /round{round} {version}\n")));
    zk_cli(address, &format!("{commands}delete /round{round}/n-0000000007\n"));
}

pub fn dump(address: &str) -> String {
    let listing = zk_cli(address, "ls -R /\n");
    // `/zookeeper/config` is not replicated.
    let paths = listing.lines().filter(|path| path.contains("/round"));
    let state = zk_cli(
        address,
        &paths.map(|path| format!("get -s {path}\ngetAcl {path}\n")).collect::<String>(),
    );
    assert!(
        ["secret", "dataVersion = 600", "count=500", "'digest,'u:"]
            .iter()
            .all(|text| state.contains(text)),
        "{state}"
    );
    listing + &state
}

/// The first restart purges old files, and the second drops the transactions cached from them.
pub fn trim_logs(cluster: &mut Cluster) {
    let running = cluster.running();
    for _ in 0..2 {
        cluster.kill(&running);
        cluster.spawn(&running);
        cluster.wait_until_serving();
        wait("old files to be purged", || {
            !cluster.members.zookeeper().servers.iter().any(Server::has_first_log)
        });
    }
}
