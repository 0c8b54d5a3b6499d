//! The kinds of faults, with their names and counts.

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
    OneWay => "one-way cut",
    /// The members are split into two groups that cannot reach each other.
    Partition => "partition",
    /// Two groups can reach each other only through one member.
    Bridge => "bridge",
    /// Each member can reach only its two neighbours.
    Ring => "ring",
    /// The leader is cut off, in one direction or both.
    IsolateLeader => "isolated leader",
    /// A partition comes and goes.
    Flapping => "flapping",
    /// A message arrives after its sender's process has ended.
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
    RestartAll => "restart of all",
    /// A process stands still for some time.
    Pause => "pause",
    /// A disk is replaced by an empty one.
    Wipe => "wiped member",
    /// Synced data in a log is damaged: one bit, some bytes, a sector, or everything after some offset.
    DamagedLog => "damaged log",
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
    /// A clock stands still.
    ClockFreeze => "clock freeze",
    /// The members change. ZooKeeper's servers are restarted with a new list, one after the other; Raft's members are asked to put a change into
    /// their log.
    ServerListChange => "changed list",
    /// An operator transfers leadership.
    Transfer => "transfer",
    /// The disks of a quorum are replaced at once, and a new cluster is created on them.
    ClusterRecreated => "founded anew",
    /// A member's folder is copied, and a process is started on the copy elsewhere. It connects to the other members with the
    /// member's id.
    Copy => "copy",
    /// Messages between a member's protocol and its state machine wait, while both go on.
    StalledThread => "stalled thread",
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// How often each kind of fault has happened.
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

    /// The count of all kinds together.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &FaultCounts) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine += theirs;
        }
    }
}

impl fmt::Display for FaultCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut between = "";
        for &fault in Fault::ALL {
            write!(f, "{between}{fault} {}", self.of(fault))?;
            between = ", ";
        }
        Ok(())
    }
}
