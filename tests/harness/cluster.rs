//! A cluster of either product, with the equipment that faults act on.

mod archive;
mod certificates;
mod cgroup;
mod compactions;
mod members;
mod nodes;
mod shim;
mod spec;
mod volume;

use super::client::{Client, ROOT_PASSWORD};
use super::damage::Damage;
use super::ledger::Ledger;
use super::proxy::Proxy;
use crate::support::zookeeper::succeeded;
use crate::support::{quorate_binary, stderr_text, wait, wait_with_timeout};
use archive::Archive;
use certificates::Certificates;
use cgroup::Cgroup;
use members::Members;
use rustix::process::Signal;
use serde_json::Value;
use shim::Shim;
use std::process::{Command, Output};
use std::sync::Arc;
use std::time::Duration;
use volume::Volume;

pub use archive::ArchiveKind;
pub use compactions::Compactions;
pub use nodes::{NodeDisk, Nodes};
pub use spec::{Disk, Network, Product, SAMPLE_TIMEOUTS, Spec};
pub use volume::FileSystem;

/// Time for all members to serve. On a busy machine, three JVMs with TLS can need more than a
/// minute.
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// Members are numbered from 0. Methods panic if the cluster stays unresponsive.
pub struct Cluster {
    pub product: Product,
    pub originals: Vec<usize>,
    /// The host and port at which clients reach each member.
    pub addresses: Vec<String>,
    /// Unmounted before `members` removes their mount points.
    pub(super) volumes: Vec<Volume>,
    pub members: Members,
    pub(super) shims: Vec<Shim>,
    cgroups: Vec<Cgroup>,
    pub(super) proxy: Option<Proxy>,
    pub(super) certificates: Option<Certificates>,
    pub archive: Option<Archive>,
    pub ledger: Arc<Ledger>,
    pub(super) compactions: Arc<Compactions>,
    /// The members that a fault found already dead. A test that expects some must clear this.
    pub exits: Vec<usize>,
    /// What [`Fault::Corruption`](super::Fault::Corruption) has done.
    pub damage: Vec<Damage>,
}

impl Cluster {
    pub fn start(spec: Spec<'_>) -> Cluster {
        let mut cluster = Cluster::prepare(spec);
        cluster.start_all();
        cluster.finish_setup();
        cluster
    }

    /// Enables authentication in a secure etcd cluster. The first member must be serving.
    pub fn finish_setup(&self) {
        if self.certificates.is_some() && self.product == Product::Etcd {
            for command in [
                &format!("user add root:{ROOT_PASSWORD}"),
                "user grant-role root root",
                "auth enable",
            ] {
                self.run(0, command);
            }
        }
    }

    /// Configures the members without starting them.
    pub fn prepare(spec: Spec<'_>) -> Cluster {
        let proxy = (spec.network == Network::Proxy).then(Proxy::new);
        let certificates = spec.is_secure.then(|| Certificates::new(spec));
        let members = Members::prepare(spec, proxy.as_ref(), certificates.as_ref());
        let address = |member| match &proxy {
            Some(proxy) => proxy.route_clients(member, &members.address(member)),
            None => members.address(member),
        };
        let mut cluster = Cluster {
            product: spec.product,
            originals: spec.originals.to_vec(),
            addresses: (0..spec.size).map(address).collect(),
            volumes: Vec::new(),
            members,
            shims: Vec::new(),
            cgroups: Vec::new(),
            proxy,
            certificates,
            archive: None,
            ledger: Arc::default(),
            compactions: Arc::new(Compactions::new()),
            exits: Vec::new(),
            damage: Vec::new(),
        };
        (0..spec.size).for_each(|member| cluster.equip(spec, member));
        cluster.archive =
            spec.archive.map(Archive::start).inspect(|archive| cluster.back_up_to(archive));
        cluster
    }

    fn equip(&mut self, spec: Spec<'_>, member: usize) {
        if let Disk::Volumes { file_systems, mebibytes } = spec.disk
            && let Some(&file_system) = file_systems.get(member)
        {
            self.volumes.push(Volume::create(self.members.dir(member), file_system, mebibytes));
        }
        if spec.has_shim {
            self.shims.push(Shim::new());
            self.members.environment(member).extend(self.shims[member].environment());
        }
        if let Some(mebibytes) = spec.memory_mebibytes {
            self.cgroups.push(Cgroup::create(mebibytes).expect("create a cgroup"));
            self.members.set_cgroup(member, &self.cgroups[member].0);
        }
    }

    /// Configures the backup of the Quorate members for their next start.
    pub fn back_up_to(&mut self, archive: &Archive) {
        let prefix = self.product.select("--backup-", "quorate.backup.");
        for member in self.all_but(&self.originals) {
            self.members.configure(member, &format!("{prefix}url"), &archive.url);
            self.members.configure(member, &format!("{prefix}interval"), "1s");
            self.members.environment(member).extend(archive.environment());
        }
    }

    pub fn all(&self) -> Vec<usize> {
        (0..self.addresses.len()).collect()
    }

    pub fn all_but(&self, excluded: &[usize]) -> Vec<usize> {
        self.all().into_iter().filter(|member| !excluded.contains(member)).collect()
    }

    pub fn running(&self) -> Vec<usize> {
        self.all()
            .into_iter()
            .filter(|&member| self.members.process(member).pid().is_some())
            .collect()
    }

    /// The member's name in the output of `quorate status` and `quorate why`.
    pub fn name(&self, member: usize) -> String {
        format!("{}{}", self.product.select("m", "server "), member + 1)
    }

    /// Starts those of `members` that are not running.
    pub fn spawn(&mut self, members: &[usize]) {
        for member in
            self.all_but(&self.running()).into_iter().filter(|member| members.contains(member))
        {
            self.members.spawn(member);
            if let Some(proxy) = &self.proxy {
                proxy.set_pid(
                    member,
                    self.members.process(member).pid().expect("the member has started"),
                );
            }
        }
    }

    /// Starts the members that are not running, and returns the leader once all serve.
    pub fn start_all(&mut self) -> usize {
        self.spawn(&self.all());
        self.wait_until_serving()
    }

    pub fn signal(&mut self, members: &[usize], signal: Signal) {
        for &member in members {
            if self.running().contains(&member) && self.members.has_exited(member) {
                self.exits.push(member);
            }
            self.members.process(member).signal(signal);
        }
    }

    pub fn wait_for_exit(&mut self, members: &[usize]) {
        wait("the members to exit", || {
            members.iter().all(|&member| self.members.has_exited(member))
        });
    }

    /// Kills the members at once.
    pub fn kill(&mut self, members: &[usize]) {
        self.signal(members, Signal::KILL);
        self.wait_for_exit(members);
    }

    /// Stops the members gracefully.
    pub fn stop(&mut self, members: &[usize]) {
        self.signal(members, Signal::TERM);
        self.wait_for_exit(members);
    }

    /// Replaces an etcd member with an empty one of the same name and address, as the manual
    /// describes. Returns once it is a voter.
    pub fn replace(&mut self, member: usize) {
        let name = self.name(member);
        let others = self.all_but(&[member]);
        self.stop(&[member]);
        std::fs::remove_dir_all(self.members.dir(member)).expect("remove the data directory");

        // A membership change is rejected until the voters have been connected for a while.
        let peer_url = &self.members.etcd().members[member].peer;
        for change in [format!("remove {name}"), format!("add {name} --peer-urls={peer_url}")] {
            let command = format!("member {change}");
            wait(&command, || self.try_run(&others, &command).status.success());
        }
        // The new member may request the membership from any peer. A read makes each apply it.
        others.iter().for_each(|&other| drop(self.run(other, "get any")));

        self.members.configure(member, "--initial-cluster-state", "existing");
        self.start_all();
        wait("the promotion", || !self.run(member, "member list -w json").contains("isLearner"));
    }

    /// Waits until all running members serve, and returns the leader.
    pub fn wait_until_serving(&self) -> usize {
        for member in self.running() {
            wait_with_timeout(&format!("{} to serve", self.name(member)), START_TIMEOUT, || {
                let stat = std::fs::read_to_string(format!(
                    "/proc/{}/stat",
                    self.members.process(member).pid().expect("running")
                ));
                assert!(
                    !stat.is_ok_and(|stat| stat.contains(") Z ")),
                    "{} has exited",
                    self.name(member)
                );
                self.members.serves(member)
            });
        }
        self.leader()
    }

    /// Waits until exactly one running member claims to lead.
    pub fn leader(&self) -> usize {
        let mut leaders = Vec::new();
        wait("one leader", || {
            leaders =
                self.running().into_iter().filter(|&member| self.members.leads(member)).collect();
            leaders.len() == 1
        });
        leaders[0]
    }

    /// A client of one member.
    pub fn client(&self, member: usize, timeout: Duration) -> Client {
        Client::new(self, vec![self.addresses[member].clone()], timeout)
    }

    /// Runs Quorate's client for the product against `members`. The words of `arguments` are
    /// separated by spaces.
    pub fn try_run(&self, members: &[usize], arguments: &str) -> Output {
        let addresses: Vec<String> =
            members.iter().map(|&member| self.members.address(member)).collect();
        let line = match self.product {
            Product::Etcd => format!("{arguments} --endpoints {}", addresses.join(",")),
            Product::ZooKeeper => {
                format!("zk --servers={} --digest=super:super {arguments}", addresses.join(","))
            }
        };
        Command::new(quorate_binary()).args(line.split(' ')).output().expect("run quorate")
    }

    /// Like `try_run`, but the command must succeed. Returns its output.
    pub fn run(&self, member: usize, arguments: &str) -> String {
        succeeded(arguments, &self.try_run(&[member], arguments))
    }

    /// Discards etcd's history. ZooKeeper keeps none.
    pub fn compact(&self, member: usize) {
        if self.product == Product::Etcd {
            wait("a compaction", || {
                let response: Value =
                    serde_json::from_slice(&self.try_run(&[member], "get none -w json").stdout)
                        .unwrap_or_default();
                let Some(revision) = response["header"]["revision"].as_i64() else { return false };
                let revision = self.compactions.begin(revision);
                let output =
                    self.try_run(&[member], &format!("compact --physical --timeout=60 {revision}"));
                output.status.success() || stderr_text(&output).contains("compacted")
            });
        }
    }

    /// The output of the status command, whatever its verdict.
    pub fn status(&self, members: &[usize]) -> String {
        String::from_utf8_lossy(&self.try_run(members, "status").stdout).into_owned()
    }

    pub fn log(&self, member: usize) -> String {
        self.members.process(member).log_text()
    }

    /// The last lines of each member's log.
    pub fn log_tails(&self, members: &[usize], count: usize) -> String {
        let tail = |&member: &usize| {
            let log = self.log(member);
            let lines: Vec<&str> =
                log.lines().filter(|line| !line.contains("slow request")).collect();
            format!(
                "\nlog of {}:\n{}",
                self.name(member),
                lines[lines.len().saturating_sub(count)..].join("\n")
            )
        };
        members.iter().map(tail).collect()
    }

    /// Lets the test pass although the disk faults so far have delayed no sync.
    pub fn allow_ineffective_sync_delays(&self) {
        self.shims.iter().for_each(Shim::allow_ineffective_delay);
    }
}

impl Drop for Cluster {
    /// Volumes and cgroups can be removed only when no process uses them.
    fn drop(&mut self) {
        let was_delay_ineffective =
            !std::thread::panicking() && Shim::was_delay_ineffective(&self.shims);
        self.members.kill_all();
        assert!(
            !was_delay_ineffective,
            "the test has slowed down or stalled a disk, but no sync was delayed"
        );
        assert!(
            self.exits.is_empty() || std::thread::panicking(),
            "the members {:?} exited by themselves",
            self.exits
        );
    }
}
