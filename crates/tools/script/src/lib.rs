//! Golden scripts for consensus protocols.
//!
//! A script is a list of commands, with their expected output below `---`. The file name states the
//! property under test, and the comments explain the scenario. Scripts live in `tests/scripts/`.
//! `UPDATE_GOLDENFILES=1 cargo test -p script` regenerates the output; *review* the diff before
//! committing it.
//!
//! ```text
//! # Three followers and no leader. The election timer of 1 fires first.
//! cluster 3 election=150ms heartbeat=50ms prevote=off 1=150ms 2=220ms 3=290ms
//! expire 1
//! ---
//! at 150 ms
//! 1: started an election in term 1: no leader for 150 ms
//! 1 is a candidate in term 1
//! 1 syncs term 1; vote for 1
//! 1 sends to 2, 3: RequestVote term 1, last entry (0, 0)
//! ```
//!
//! # Execution model
//!
//! Members run the production protocol code, and the script controls their environment. There is a
//! single clock, moved only by `advance`, `run` and `expire`. A message stays in flight until the
//! script delivers it. Disks sync immediately unless set to `manual`. The state machine stores the
//! latest command, which reads return.
//!
//! # Commands
//!
//! | Setup | |
//! |---|---|
//! | `cluster 3 [key=value…]` | creates followers 1 to 3. `1=150ms` fixes the election timer of 1; by default, higher ids wait longer. `detector=on` enables `suspect`; `detector=probes` also runs the failure detectors. Raft: `election=1000ms heartbeat=100ms prevote=off checkquorum=off lease=off early=off leasereads=on boundreads=on inflight=2 bytes=64 cache=64`. Zab: `observers=1 masters=on tick=2000ms init=10 sync=5 finalize=200ms early=off history=64 readonly=200ms group.1="1:2:3" weight.1=0` |
//! | `cluster 3 replica=on [seed=7] [originals="2 3"]` | see [below](#clusters-with-replicas). `seed` selects the production's random timers |
//! | `log 1 1x3 4x2 [term=5]` (Zab: `epoch=5`) | sets the initial log of 1: three entries of term 1, then two of term 4 |
//! | `java 3` | Zab: 3 opens its quorum port only while it leads, and its running peers recognize it as a Java server |
//! | `disk 1 manual` / `instant` | selects whether writes on 1 wait for the `sync` command |
//! | `disk 1 slow-install` | 1 learns only at the next `sync` that a snapshot is installed |
//!
//! | Time and I/O | |
//! |---|---|
//! | `advance 150ms` | advances the clock and fires timers in order; messages stay in flight |
//! | `run 2s` | advances the clock and delivers messages immediately |
//! | `expire 1` | advances the clock until a timer of 1 fires and has an effect |
//! | `deliver [from=1] [to=2] [Name] [count=1]` | delivers the messages now in flight, but not those that they trigger |
//! | `drop [from=1] [to=2] [Name] [count=1]` | drops in-flight messages |
//! | `copy [from=1] [to=2] [Name] [count=1]` | duplicates in-flight messages; the copies are queued last |
//! | `step [5]` | delivers the oldest message or, if there is none, fires the next timer; optionally several times |
//! | `stabilize` | delivers messages until none are in flight |
//! | `sync 1 [count=1]` | syncs all pending writes of 1, or the oldest `count` |
//!
//! | Requests | |
//! |---|---|
//! | `propose 1 "x"` | sends a write to 1; a follower forwards it |
//! | `read 1 [mode=index]` | reads from 1 with read index, through the `log`, or from `local` state |
//! | `transfer 1 2` | requests a leadership transfer from 1 to 2 |
//! | `change 1 "add 4"` | proposes a membership change on leader 1: `add`, `learn` or `remove`. A comma-separated list enters joint consensus, and `end` leaves it |
//! | `join 4 [timer=…]` | starts the process of a new member |
//! | `snapshot 1 [cut=3]` | takes a snapshot on 1 and compacts its log up to `cut` |
//!
//! | Faults and recovery | |
//! |---|---|
//! | `cut 1-2` / `cut from=1 to=2` | drops all messages on the link, including those in flight. No member is notified |
//! | `isolate 5`, `partition "1 2" "3 4 5"`, `links 1-2 2-3` | cut several links at once; `links` keeps only the listed ones |
//! | `heal [1-2]` | heals the given links, or all of them |
//! | `refuse 1 at 2 3` | reports to 2 and 3 that their connections to 1 were refused |
//! | `suspect 2 3` | reports to 2 and 3, as their failure detectors would, that their leader has failed |
//! | `crash 1` | simulates power loss, discarding unsynced writes. No member is notified |
//! | `kill 1` | kills the process; every member that can reach its address gets "connection refused" |
//! | `corrupt 1 after=2 [bound=off]` | Raft: the stopped member 1 loses its entries after index 2, and optionally their last position |
//! | `wipe 1 [tolerated=on]` | erases the disk, so that 1 restarts with no state; with `tolerated=on`, only if its peers can tell |
//! | `save 1` / `revert 1 [tolerated=on]` | copies the disk; stops 1 and puts the copy back. Members notice with `records=on` |
//! | `allow-fork` | stops comparing the members' histories, to show what follows a loss that no member can notice |
//! | `accept-loss 1` | Zab: the operator ends the wait of a server that has forgotten or diverged |
//! | `corrupt 1 [bound=off]` | Zab: the stopped server loses its history but not its epochs; with `bound=off`, also its last zxid |
//! | `restart 1 [timer=…] [key=value…]` | restarts 1 from its disk, optionally with new settings. Zab: `servers="1 2"` changes its server list, `tail=off` loads no entries into memory, and `saved=off` no saved memberships |
//! | `pause 1` / `resume 1` | pauses or resumes the process; messages to a paused member are queued |
//!
//! | Inspection | |
//! |---|---|
//! | `status [1…]` | role, term, vote, and the last, committed and applied positions |
//! | `show [1…]` | log entries |
//! | `members [1…]` | each member's view of the membership |
//! | `pending` | in-flight messages |
//! | `table 1` | Raft: follower progress tracked by leader 1 |
//!
//! # Clusters with replicas
//!
//! With `replica=on`, each member also runs the production replica, and every step is checked
//! against the simulator's invariants (the `checker` crate). `cargo xtask explore` searches such
//! clusters, and prints its findings as scripts. Each write gets a number, as in `"x #21"`.
//! `change` takes one member: `learn` adds it, `add` promotes it. `log`, `slow-install` and Zab's
//! `join` are unavailable.
//!
//! The `originals` lack Quorate's extensions, and have the bugs that `raft/go` and `zab/java`
//! describe.
//!
//! | Command | |
//! |---|---|
//! | `replica 1 pause` / `resume` | delays the reports and committed entries that the protocol of 1 passes to its replica |
//! | `cancel 1` | Raft: the client of the oldest pending write on 1 gives up |
//! | `gap 3` | Zab: the original 3 omits a transaction from its DIFFs |
//! | `recover 1 2 [others=isolated]` | repairs 1 and 2, and fails unless each completes a write and a read, or they are no quorum. The others are `isolated`, `send-only`, `receive-only`, `paused`, have `stalled` disks, or have a `partial` connection to the first member; or one is `blocked` on the paths that carry the log |
//!
//! # Output
//!
//! `1 → 2 …` is a delivered message, with its effects indented below. `1 ✗ 2 …` is a dropped
//! message, `1 sends to 2: …` is a message in flight, and `1: …` is a protocol decision. Heartbeats
//! with no effect are summarized in one line at the end. `(command)` runs silently. After every
//! command, the runner checks the protocol's invariants. A [`Violation`] fails the script and
//! prints the output that led to it.
//!
//! # Recording
//!
//! A [`Player`] runs the same commands and captures a [`RecordedStep`] after each message, timer
//! and command. For a silent `(command)`, it keeps the final state and the members' decisions.
//! `quorate lab` displays recordings in a browser. Recording does not affect a script's output.
//!
//! # Tests in Rust
//!
//! The tests of `raft` and `zab` drive the same members through a [`Cluster`].
//!
//! # Connection-oriented links
//!
//! Zab explicitly opens and closes the connection between a leader and a learner. When the
//! connection breaks, its in-flight messages are lost and both sides are notified. This happens
//! when either side closes it, when the peer is killed or restarted, and when a cut link is healed.
//!
//! # Adding a protocol
//!
//! The runner is generic over [`Protocol`], which is implemented in `raft/` and `zab/`. An
//! implementation names and formats its messages, starts a member from a disk image, and may add
//! commands.

#![forbid(unsafe_code)]

mod args;
mod client;
mod cluster;
mod command;
mod commands;
mod disk;
mod display;
mod invariant;
mod link;
mod machine;
mod member;
mod members;
mod network;
mod player;
mod probes;
mod protocol;
mod raft;
mod recorded_step;
mod recorder;
mod replicated;
mod reports;
mod requests;
mod runner;
mod step;
mod transcript;
mod view;
mod world;
mod zab;

pub use args::{Args, BadArgument};
pub use cluster::Cluster;
pub use command::{Argument, Command, SyntaxError};
pub use disk::DiskImage;
pub use invariant::Violation;
pub use members::ClusterMembership;
pub use network::InFlight;
pub use player::{Player, ScriptFailure, ScriptLimits, raft_player, zab_player};
pub use protocol::{CommandResult, Protocol, RecoveredState};
pub use raft::Raft;
pub use recorded_step::{
    DisplayEntry, DisplayRole, FollowerProgress, MemberState, RecordedEvent, RecordedStep,
    SentMessage,
};
pub use runner::Runner;
pub use view::{ClusterView, MemberView, MessageView, ProcessState};
pub use world::{BusyLoop, World};
pub use zab::Zab;
