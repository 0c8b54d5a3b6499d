//! The kinds of faults, with their names and counts.
//!
//! Each seed enables a random subset of the faults, corrupts or wipes at most a minority, and
//! leaves at least one intact copy of committed data. All, some or none of the members run the
//! failure detector, whose probes cross the simulated network.
//!
//! A Raft member's disk is put back to a copy only if every other member has a later record of it,
//! and the member is not told. The simulator does so with a fixed membership and without etcd's
//! data file. The explorer also wipes disks, and changes the membership.
//!
//! A Raft member is not told that its WAL is corrupt or lacks a segment. It runs the server's
//! repair, and must either report lost entries or still have everything that it synced. A corrupt
//! majority is covered by golden scripts and server tests.

use std::fmt;

macro_rules! faults {
    ($($(#[$doc:meta])* $variant:ident => $name:literal,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Fault { $($(#[$doc])* $variant,)* }

        impl Fault {
            /// All kinds, in the order of the report.
            pub const ALL: &[Fault] = &[$(Fault::$variant,)*];

            /// The name in reports.
            pub fn name(self) -> &'static str {
                match self { $(Fault::$variant => $name,)* }
            }
        }
    };
}

faults! {
    /// A message is lost.
    Drop => "drop",
    /// A message arrives twice.
    Duplicate => "duplicate",
    /// A message overtakes an earlier one.
    Reorder => "reorder",
    /// A message takes far longer than usual.
    Delay => "delay",
    /// Messages pass from one member to another, but not back.
    OneWay => "one-way partition",
    /// The members are split into two groups that cannot reach each other.
    Partition => "partition",
    /// Two groups can reach each other only through one member.
    Bridge => "bridge",
    /// Each member can reach only its two neighbours.
    Ring => "ring",
    /// The leader is isolated in one or both directions.
    IsolateLeader => "isolated leader",
    /// A partition repeatedly heals and returns.
    Flapping => "flapping",
    /// A message arrives after its sender has exited.
    LateDelivery => "late delivery",
    /// A link is reset.
    Reset => "reset",
    /// A process is killed. The page cache survives.
    Kill => "kill",
    /// The power fails.
    PowerFailure => "power failure",
    /// The power fails between two write operations of a process.
    CrashInWrite => "crash between writes",
    /// The power fails while a process recovers.
    CrashInRecovery => "crash in recovery",
    /// A process dies several times in a row, soon after each start.
    CrashLoop => "crash loop",
    /// All processes die at once.
    RestartAll => "full restart",
    /// A process is temporarily paused.
    Pause => "pause",
    /// A disk is replaced by an empty one.
    Wipe => "wiped member",
    /// A disk is put back to an earlier copy.
    Revert => "reverted member",
    /// Synced log data is corrupted: a bit, a few bytes, a sector, or everything after an offset.
    CorruptLog => "corrupt log",
    /// etcd's data file is corrupted or removed.
    CorruptDataFile => "corrupt data file",
    /// Unsynced writes are lost.
    LostWrites => "lost writes",
    /// An unsynced change of a file name is lost.
    LostRename => "lost rename",
    /// A sync fails.
    FailedSync => "failed sync",
    /// A write fails.
    FailedWrite => "failed write",
    /// A read fails.
    FailedRead => "failed read",
    /// A disk is slow.
    SlowDisk => "slow disk",
    /// A sync takes seconds.
    StuckSync => "stuck sync",
    /// Clocks run at different speeds.
    ClockDrift => "clock drift",
    /// A clock jumps ahead.
    ClockJump => "clock jump",
    /// A clock stops.
    ClockFreeze => "clock freeze",
    /// The membership changes: by rolling restart with a new server list in ZooKeeper, and through
    /// the log in Raft.
    ServerListChange => "membership change",
    /// An operator transfers leadership.
    Transfer => "transfer",
    /// The disks of a quorum are replaced at once, and a new cluster is created on them.
    ClusterRecreated => "re-bootstrap",
    /// A second process starts elsewhere on a copy of a member's data directory, and connects to
    /// the peers with that member's id.
    Copy => "copy",
    /// The queue between a member's protocol and its state machine stalls while both keep running.
    StalledThread => "stalled thread",
    /// Packets are lost. TCP retransmits them, and later messages wait.
    PacketLoss => "packet loss",
    /// A host loses power without closing its connections, and answers no packet until it has
    /// rebooted.
    SilentHost => "silent host",
    /// A probe of the failure detector has a random outcome.
    FalseProbe => "false probe",
    /// A member suspects its leader without any evidence.
    FalseSuspicion => "false suspicion",
    /// A firewall blocks a member's peer port or quorum port, or the connections that an etcd
    /// member opens. The others keep working.
    BlockedPort => "blocked port",
    /// etcd: open streams silently lose all traffic, while other connections between the same
    /// members keep working.
    DeadStream => "dead stream",
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Number of occurrences of each kind of fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultCounts(Vec<u64>);

impl Default for FaultCounts {
    fn default() -> FaultCounts {
        FaultCounts(vec![0; Fault::ALL.len()])
    }
}

impl FaultCounts {
    /// Counts a fault.
    pub fn count(&mut self, fault: Fault) {
        self.0[fault as usize] += 1;
    }

    /// The count of one kind.
    pub fn of(&self, fault: Fault) -> u64 {
        self.0[fault as usize]
    }

    /// The total across all kinds.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &FaultCounts) {
        for (count, other_count) in self.0.iter_mut().zip(&other.0) {
            *count += other_count;
        }
    }
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for &fault in Fault::ALL {
            write!(f, "{separator}{fault} {}", self.of(fault))?;
            separator = ", ";
        }
        Ok(())
    }
}
