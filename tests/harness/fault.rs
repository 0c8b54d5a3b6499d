//! The faults. They come from outside the process, so they affect Quorate, Go and Java alike.

mod links;

use super::Cluster;
use super::damage::{self, Files};
use super::process::Process;
use super::proxy::Flow;
use crate::support::wait;
use consensus::Rng;
use rustix::process::Signal;
use std::fmt;
use std::process::Command;
use std::time::Duration;

pub use links::Cut;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Fault {
    Kill,
    /// SIGTERM. The member starts again at the repair.
    Restart,
    Pause,
    /// A kill that closes no connection.
    DeadHost,
    /// A kill that loses the write cache of the member's volume.
    PowerCut,
    /// Delays each sync by this many milliseconds.
    SlowDisk(u32),
    /// Syncs block. Needs the shim.
    HungDisk,
    /// Another program takes all free space. Needs a volume or the shim.
    FullDisk,
    /// Damages one block, which the seed chooses. The repair is up to the member.
    Corruption(Files, u64),
    /// The wall clock steps by this many seconds, and back at the repair. Needs the shim.
    ClockStep(i64),
    /// Packets are lost: connections stay open, and new ones hang.
    Drop(Cut),
    /// The proxy accepts connections, but forwards nothing.
    Hold(Cut),
    /// The proxy closes connections.
    Close(Cut),
    /// The proxy delays all that the member sends by this many milliseconds.
    Delay(u64),
    /// This percentage of the packets among the members is lost.
    PacketLoss(u8),
    /// Connections to the member's replication port lose all packets. Those that it opened keep
    /// working.
    DroppedPeerPort,
    DroppedClientPort,
    /// The member sends 2 MB/s.
    SlowLink,
    /// The member receives 125 kB/s. Under a higher load it falls behind, but stays connected.
    Lag,
    /// All members get a new key and certificate.
    CertificateRotation,
    /// No member reaches the backup's archive.
    ArchiveOutage,
}

type Repair = Box<dyn FnOnce(&mut Cluster)>;

/// A fault in effect. Dropping it repairs only the network, which outlives a cluster.
#[must_use]
pub struct Injected(Vec<Repair>);

impl Injected {
    /// Ends the fault, and starts the members that it has stopped. Does not wait until they serve.
    pub fn repair(self, cluster: &mut Cluster) {
        self.0.into_iter().for_each(|repair| repair(cluster));
    }
}

impl Fault {
    /// Injects the fault, and repairs it after `duration`.
    pub fn endure(self, cluster: &mut Cluster, members: &[usize], duration: Duration) {
        let injected = self.inject(cluster, members);
        std::thread::sleep(duration);
        injected.repair(cluster);
    }

    pub fn inject(self, cluster: &mut Cluster, members: &[usize]) -> Injected {
        let mut repairs: Vec<Repair> =
            members.iter().map(|&member| self.begin(cluster, member, members)).collect();

        // All members have their signals before the first wait, so that they fail at once.
        if matches!(self, Fault::Kill | Fault::Restart | Fault::DeadHost | Fault::PowerCut) {
            cluster.wait_for_exit(members);
            let members = members.to_vec();
            repairs.push(Box::new(move |cluster| cluster.spawn(&members)));
        }
        if self == Fault::PowerCut {
            members.iter().for_each(|&member| cluster.volumes[member].reboot());
        }
        Injected(repairs)
    }

    fn begin(self, cluster: &mut Cluster, member: usize, members: &[usize]) -> Repair {
        let nothing: Repair = Box::new(|_| {});
        match self {
            Fault::Kill | Fault::Restart => {
                cluster.signal(
                    &[member],
                    if self == Fault::Kill { Signal::KILL } else { Signal::TERM },
                );
                nothing
            }
            Fault::Pause => {
                cluster.signal(&[member], Signal::STOP);
                Box::new(move |cluster| cluster.members.process(member).signal(Signal::CONT))
            }
            Fault::DeadHost => {
                let repair = links::unplug(member);
                cluster.signal(&[member], Signal::KILL);
                repair
            }
            Fault::PowerCut => {
                // A member that outlived its disk would acknowledge writes that only seem to be
                // synced.
                cluster.signal(&[member], Signal::KILL);
                cluster.volumes[member].cut_power();
                nothing
            }

            Fault::SlowDisk(milliseconds) if cluster.shims.is_empty() => {
                trace_syncs(cluster, member, milliseconds)
            }
            Fault::SlowDisk(milliseconds) => delay_syncs(cluster, member, milliseconds.into()),
            Fault::HungDisk => delay_syncs(cluster, member, i64::MAX),
            Fault::FullDisk if cluster.volumes.is_empty() => {
                cluster.shims[member].set_full(true);
                Box::new(move |cluster| cluster.shims[member].set_full(false))
            }
            Fault::FullDisk => {
                cluster.volumes[member].fill();
                Box::new(move |cluster| cluster.volumes[member].free())
            }
            Fault::Corruption(files, seed) => {
                let mut damage = damage::inflict(
                    member,
                    &cluster.members.dir(member),
                    files,
                    &mut Rng::new(seed),
                );
                damage.description +=
                    if cluster.running().contains(&member) { ", running" } else { ", stopped" };
                cluster.damage.push(damage);
                nothing
            }
            Fault::ClockStep(seconds) => {
                cluster.shims[member].set_clock_offset(seconds);
                Box::new(move |cluster| cluster.shims[member].set_clock_offset(0))
            }

            Fault::Drop(cut) if cluster.proxy.is_none() => {
                links::drop_packets(cluster, member, cut)
            }
            Fault::Drop(cut) => links::set_flow(cluster, member, cut, Flow::Lost),
            Fault::Hold(cut) => links::set_flow(cluster, member, cut, Flow::Held),
            Fault::Close(cut) => links::set_flow(cluster, member, cut, Flow::Closed),
            Fault::Delay(milliseconds) => {
                links::delay(cluster, member, Duration::from_millis(milliseconds))
            }
            Fault::PacketLoss(percent) => links::lose_packets(member, members, percent),
            Fault::DroppedPeerPort => {
                links::drop_ports("forward", member, cluster.product.select("2380", "2888"))
            }
            Fault::DroppedClientPort => {
                links::drop_ports("output", member, cluster.product.select("2379, 2479", "2181"))
            }
            Fault::SlowLink => {
                links::limit_sending(cluster.members.host(member), "rate 16mbit burst 64k")
            }
            Fault::Lag => links::limit_receiving(member, "rate 1mbit burst 10k"),

            Fault::CertificateRotation | Fault::ArchiveOutage if member != members[0] => nothing,
            Fault::CertificateRotation => {
                cluster.certificates.as_mut().expect("the cluster is secure").rotate();
                nothing
            }
            Fault::ArchiveOutage => {
                cluster.archive.as_mut().expect("the cluster has a backup").set_reachable(false);
                Box::new(|cluster| {
                    cluster.archive.as_mut().expect("the cluster has a backup").set_reachable(true)
                })
            }
        }
    }

    /// Whether a member with this fault may fail its clients and its peers.
    pub fn impairs_member(self) -> bool {
        !matches!(self, Fault::ClockStep(_) | Fault::CertificateRotation | Fault::ArchiveOutage)
    }
}

fn delay_syncs(cluster: &Cluster, member: usize, milliseconds: i64) -> Repair {
    cluster.shims[member].set_sync_delay(milliseconds);
    Box::new(move |cluster| cluster.shims[member].set_sync_delay(0))
}

/// Delays syncs with strace, which also works on Go.
fn trace_syncs(cluster: &Cluster, member: usize, milliseconds: u32) -> Repair {
    let mut strace = Command::new("strace");
    strace.args(["--follow-forks", "--output=/dev/null", "--trace=fsync,fdatasync"]);
    strace.arg(format!("--inject=fsync,fdatasync:delay_exit={milliseconds}ms"));
    strace.arg(format!(
        "--attach={}",
        cluster.members.process(member).pid().expect("the member is running")
    ));
    let mut tracer = Process::spawn(&mut strace);
    wait("strace to attach", || tracer.stderr().contains("attached"));

    Box::new(move |_| {
        tracer.interrupt();
        wait("strace to detach", || tracer.has_exited());
    })
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Drop(cut) => write!(formatter, "{cut:?}"),
            Fault::SlowDisk(milliseconds) => write!(formatter, "SlowDisk{milliseconds}ms"),
            _ => write!(formatter, "{self:?}"),
        }
    }
}
