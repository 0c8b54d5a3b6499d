//! Injects faults from outside the process, so that they affect Quorate, Go and Java alike.

use super::history::Harm;
use crate::harness::process::Process;
use super::publish;
use super::report::Outcome;
use super::round::{Product, Testbed};
use super::schedule::{Fault, Kind, Load};
use crate::support::certificates::{ECDSA, Pki};
use crate::support::{network, signal, stderr_text, wait};
use rustix::process::Signal;
use std::net::{IpAddr, ToSocketAddrs};
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

/// Returns when the fault is over, with the harm that only the injection can observe.
pub fn inject_and_repair<P: Product>(testbed: &mut Testbed<P>, fault: Fault, targets: &[usize]) -> Vec<Harm> {
    let Testbed { product, disks, certificates, .. } = testbed;
    let pids: Vec<u32> = targets.iter().map(|&member| product.pid(member)).collect();
    let signal_all = |kind| pids.iter().for_each(|&pid| signal(pid, kind));
    let endure = |product: &mut P| {
        if fault.load == Load::Pipelines {
            product.start_pipelines();
        }
        thread::sleep(Duration::from_secs(fault.seconds));
    };
    let restart = |product: &mut P, kind| {
        signal_all(kind);
        wait("members to stop", || targets.iter().all(|&member| product.has_exited(member)));
        endure(product);
        targets.iter().for_each(|&member| product.spawn(member));
    };
    let (host, mut harms) = (P::HOSTS[targets[0]], Vec::new());
    let (from, to) = (format!("ip saddr {}", ip(host)), format!("ip daddr {}", ip(host)));
    // The bridge forwards the packets between members. Those of clients are its own output.
    let drop_packets = |product: &mut P, hook: &str, filters: &[&str]| {
        let rules: String = filters.iter().map(|filter| format!("{filter} drop; ")).collect();
        let table = format!("table bridge dropped {{ chain packets {{ type filter hook {hook} priority 0; {rules}}}; }}");
        let _rules = Setting::apply(Command::new("nft").arg(table), Command::new("nft"), "delete table bridge dropped");
        endure(product);
    };
    match fault.kind {
        Kind::Kill => restart(product, Signal::KILL),
        Kind::Restart => restart(product, Signal::TERM),
        Kind::Pause => {
            signal_all(Signal::STOP);
            endure(product);
            signal_all(Signal::CONT);
        }
        Kind::SlowDisk { sync_ms } => {
            let mut tracers: Vec<Process> = pids.iter().map(|&pid| delay_syncs(pid, sync_ms)).collect();
            endure(product);
            tracers.iter_mut().for_each(Process::interrupt);
            wait("strace to detach", || tracers.iter_mut().all(Process::has_exited));
        }
        Kind::FullDisk => {
            targets.iter().for_each(|&member| disks[member].fill());
            endure(product);
            targets.iter().for_each(|&member| disks[member].free());
        }
        Kind::DroppedPeerPort => drop_packets(product, "forward", &[&format!("{to} tcp dport {}", P::PEER_PORT)]),
        Kind::DroppedClientPort => drop_packets(product, "output", &[&format!("{to} tcp dport {}", P::CLIENT_PORT)]),
        Kind::InboundLoss => drop_packets(product, "forward", &[&to]),
        Kind::OutboundLoss => drop_packets(product, "forward", &[&from]),
        Kind::Partition => drop_packets(product, "forward", &[&from, &to]),
        Kind::SlowLink => {
            let limit = "qdisc add dev eth0 root tbf rate 16mbit burst 64k latency 100ms".split(' ');
            let tc = || network::command(host, "tc");
            let _limit = Setting::apply(tc().args(limit), tc(), "qdisc delete dev eth0 root");
            endure(product);
        }
        Kind::CertificateRotation => {
            certificates.rotate();
            endure(product);
            restart(product, Signal::TERM);
            product.wait_for_leader();
            for member in (0..3).filter(|&member| !certificates.is_presented(P::HOSTS[member], P::TLS_PORT)) {
                harms.push(Harm { outcome: Outcome::StaleCertificate, client: "server".to_owned(), member: Some(member) });
            }
        }
    }
    harms
}

/// Uses strace, because Go makes system calls without the C library, out of reach of `LD_PRELOAD`.
fn delay_syncs(pid: u32, delay_ms: u64) -> Process {
    let mut strace = Command::new("strace");
    strace.args(["--follow-forks", "--output=/dev/null", "--trace=fsync,fdatasync"]);
    let tracer =
        Process::spawn(strace.arg(format!("--inject=fsync,fdatasync:delay_exit={delay_ms}ms")).arg(format!("--attach={pid}")));
    wait("strace to attach", || tracer.stderr().contains("attached"));
    tracer
}

fn ip(host: &str) -> IpAddr {
    (host, 0).to_socket_addrs().ok().and_then(|mut addresses| addresses.next()).expect("resolve host").ip()
}

/// A change to the network. Holds the command that undoes it when dropped.
struct Setting(Command);

impl Setting {
    fn apply(command: &mut Command, mut undo: Command, undo_arguments: &str) -> Setting {
        let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        assert!(output.status.success(), "{command:?}: {}", stderr_text(&output));
        undo.args(undo_arguments.split(' '));
        Setting(undo)
    }
}

impl Drop for Setting {
    fn drop(&mut self) {
        let is_undone = self.0.status().is_ok_and(|status| status.success());
        assert!(is_undone || thread::panicking(), "{:?} failed", self.0);
    }
}

/// A CA, and one key and certificate for all members.
pub struct Certificates {
    pki: Pki,
    extensions: String,
    generation: u32,
}

impl Certificates {
    pub fn new(hosts: [&str; 3]) -> Certificates {
        let names = hosts.map(|host| format!("DNS:{host},IP:{}", ip(host))).join(",");
        // Go etcd's gateway connects to its own member.
        let extensions = format!("extendedKeyUsage=serverAuth,clientAuth\nsubjectAltName={names},IP:127.0.0.1\n");
        let mut certificates = Certificates { pki: Pki::new("authority", ECDSA), extensions, generation: 0 };
        fs::copy(certificates.pki.path("ca.crt"), certificates.authority()).expect("copy CA certificate");
        certificates.rotate();
        certificates
    }

    pub fn authority(&self) -> String {
        self.pki.path("ca.pem").display().to_string()
    }

    /// The file with the current key and certificate.
    pub fn identity(&self) -> String {
        self.pki.path("member.pem").display().to_string()
    }

    fn common_name(&self) -> String {
        format!("generation-{}-member", self.generation)
    }

    fn rotate(&mut self) {
        self.generation += 1;
        self.pki.issue("next", &self.common_name(), &self.extensions, "30");
        let parts = ["next.key", "next.crt"].map(|name| fs::read_to_string(self.pki.path(name)).expect("read key pair"));
        publish(self.identity().as_ref(), &parts.concat());
    }

    /// Whether a member presents the current certificate.
    fn is_presented(&self, host: &str, port: u16) -> bool {
        let mut openssl = Command::new("timeout");
        openssl.args(["60", "openssl", "s_client", "-connect", &format!("{host}:{port}"), "-cert", &self.identity()]);
        String::from_utf8_lossy(&openssl.output().expect("run openssl").stdout).contains(&self.common_name())
    }
}
