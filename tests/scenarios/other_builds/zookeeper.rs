//! A ZooKeeper ensemble with data, sequence numbers, ACLs, a container and a quota.

use super::{Build, Members};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use crate::support::{run_as, wait};
use std::fs;

pub(super) struct ZooKeeper(Ensemble);

impl ZooKeeper {
    /// Runs zkCli commands as the super user, and returns the output without the greeting.
    fn zk_cli(&self, index: usize, commands: &str) -> String {
        let input = format!("addauth digest super:super\nsync /\n{commands}");
        let output = run_as("zkCli.sh", &["-server", &self.0.servers[index].address()], &input);
        output.split_once("Sync is OK\n").expect("the sync succeeds").1.to_owned()
    }
}

impl Members for ZooKeeper {
    fn new() -> ZooKeeper {
        let setup = Setup { settings: &["snapCount=100", "autopurge.purgeInterval=1"], ..Setup::default() };
        let ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &setup);
        for server in &ensemble.servers {
            // 25df464 rejects this key.
            let config = fs::read_to_string(&server.config).expect("read zoo.cfg");
            fs::write(&server.config, config.replace("\nthreads=", "\n#threads=")).expect("write zoo.cfg");
        }
        ZooKeeper(ensemble)
    }

    fn start(&mut self, index: usize, build: &Build) {
        self.0.servers[index].build.clone_from(build);
        self.0.servers[index].spawn();
    }

    fn wait_serving(&self) {
        self.0.wait_serving();
    }

    fn stop(&mut self, index: usize) {
        self.0.servers[index].terminate();
    }

    fn kill_all(&mut self) {
        self.0.kill_all();
    }

    fn write(&self, index: usize, round: usize) {
        let mut commands = format!("create /round{round}\ncreate -c /round{round}/container\nsetquota -n 500 /round{round}\n");
        commands += &format!("create /round{round}/container/closed secret digest:u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=:r\n");
        commands.extend((1..=50).map(|length| format!("create -s /round{round}/n- {}\n", "ü".repeat(length))));
        commands.extend((0..600).map(|version| format!("set /round{round} {version}\n")));
        self.zk_cli(index, &format!("{commands}delete /round{round}/n-0000000007\n"));
    }

    fn dump(&self, index: usize) -> String {
        let listing = self.zk_cli(index, "ls -R /\n");
        // `/zookeeper/config` is not replicated.
        let paths = listing.lines().filter(|path| path.contains("/round"));
        let state = self.zk_cli(index, &paths.map(|path| format!("get -s {path}\ngetAcl {path}\n")).collect::<String>());
        assert!(["secret", "dataVersion = 600", "count=500", "'digest,'u:"].iter().all(|text| state.contains(text)), "{state}");
        listing + &state
    }

    fn trim_logs(&mut self) {
        // The first restart purges old files, and the second drops the transactions cached from them.
        for _ in 0..2 {
            for server in self.0.servers.iter_mut().filter(|server| server.is_running()) {
                server.kill();
                server.spawn();
            }
            self.0.wait_serving();
            wait("old files to be purged", || !self.0.servers.iter().any(Server::has_first_log));
        }
    }

    fn has_installed_snapshot(&self, index: usize) -> bool {
        self.0.servers[index].log().contains("installed the leader's snapshot")
    }
}
