//! The calls with which a driver declares facts that have no [`Input`](consensus::Input): joint
//! configurations, lost data, and the capabilities of peers.

use crate::lost_entries::LostEntries;
use crate::members::Members;
use crate::{Joint, Raft, RaftOutput};
use alloc::boxed::Box;
use alloc::vec::Vec;
use consensus::{Instant, NodeId, Position};

impl Raft {
    /// Like [`Consensus::reconfigure`](consensus::Consensus::reconfigure), for a change that enters
    /// a joint configuration. A later `reconfigure` leaves it.
    ///
    /// ```
    /// use bytes::Bytes;
    /// use consensus::{Configuration, Consensus, Entry, EntryKind, Input, Instant, NodeId, Output, Position};
    /// use raft::{Config, Joint, Raft, Recovered};
    ///
    /// // Replace the sole voter, member 1, with members 2, 3 and 4.
    /// let alone = Configuration::of([NodeId(1)]);
    /// let others = Configuration::of([NodeId(2), NodeId(3), NodeId(4)]);
    /// let mut raft = Raft::new(Config::new(NodeId(1)), Recovered { configuration: alone, ..Recovered::default() }, 1, Instant::ZERO);
    /// let mut inputs = vec![Input::Timeout];
    /// let mut proposed = Vec::new();
    /// while let Some(input) = inputs.pop() {
    ///     let now = Instant::from_nanos(1);
    ///     let mut outputs = Vec::new();
    ///     raft.step(now, input, &mut outputs);
    ///     for output in outputs {
    ///         match output {
    ///             Output::Persist(persist) => inputs.push(Input::Persisted { ticket: persist.ticket }),
    ///             Output::Apply { entries } => {
    ///                 for Entry { position, kind, data } in entries {
    ///                     if kind == EntryKind::Configuration && data == "replace" {
    ///                         let joint = Joint::new([NodeId(1)], others.clone()).ended_by(Bytes::from("end"));
    ///                         raft.reconfigure_jointly(now, joint, &mut Vec::new());
    ///                     }
    ///                     proposed.push(data);
    ///                     inputs.push(Input::Applied { position });
    ///                 }
    ///             }
    ///             _ => {}
    ///         }
    ///     }
    ///     if inputs.is_empty() && proposed.len() == 1 {
    ///         inputs.push(Input::Reconfigure { change: Bytes::from("replace") });
    ///     }
    /// }
    /// // The leader has proposed "end". Committing it needs 1 and a majority of the new voters, which never respond here.
    /// assert_eq!(proposed, ["", "replace"]);
    /// assert!(raft.joint().is_some() && raft.last() == Position::new(1, 3));
    /// ```
    pub fn reconfigure_jointly(&mut self, now: Instant, joint: Joint, out: &mut Vec<RaftOutput>) {
        self.run_step(now, out, |raft| raft.change_members(Members::Joint(Box::new(joint))));
    }

    /// Restores the joint configuration that is active at the applied position, if there is one.
    /// Call it immediately after [`Raft::new`] or after the step with
    /// [`Input::Installed`](consensus::Input::Installed): snapshots and
    /// [`Recovered`](crate::Recovered) store only a single configuration, [`Joint::members`].
    ///
    /// # Panics
    ///
    /// If `joint.members()` differs from the member's current configuration.
    pub fn resume_joint(&mut self, joint: Joint) {
        assert_eq!(
            joint.members(),
            self.configuration(),
            "joint configuration does not match the current membership"
        );
        self.ctx.replace_members(Members::Joint(Box::new(joint)));
        self.update_follower_membership();
        self.restart_election_timer();
    }

    /// Declares that the log has lost synced entries, and ended at or before `bound`. Call it
    /// immediately after [`Raft::new`], at every start until the synced log has reached `bound`. If
    /// only the term is known, use it with index `u64::MAX`.
    ///
    /// The recovered term must be later than the term at the time of the loss. That deposes a
    /// leader whose match index includes the lost entries.
    pub fn recover_lost_entries(&mut self, bound: Position) {
        if let Some(lost) = LostEntries::new(&self.log, bound) {
            self.recovery.on_entries_lost(lost);
            self.restart_election_timer();
        }
    }

    /// Makes this member a witness until it restarts: it votes and acknowledges, but never applies
    /// entries, serves reads, campaigns or installs snapshots. Call this immediately after
    /// [`Raft::new`], with `applied` set to `base`.
    pub fn become_witness(&mut self) {
        self.recovery.become_witness();
        self.become_follower(None);
    }

    /// Makes a witness reject appends as if its log were empty, which is the only way to get a
    /// snapshot from etcd. Its log and its votes are unaffected. A leader that has already received
    /// an acknowledgement may ignore the rejections.
    pub fn solicit_snapshot(&mut self, enabled: bool) {
        if let Some(witness) = self.recovery.witness_mut() {
            witness.solicit_snapshot(enabled);
        }
    }

    /// Declares whether this member's disk is low on space. If it is not, a leader retains its log
    /// for as long as a connected follower takes to install a snapshot. Otherwise it does so only
    /// for [`Config::catch_up_timeout`](crate::Config::catching_up).
    pub fn set_disk_low(&mut self, is_low: bool) {
        self.peers.is_disk_low = is_low;
    }

    /// Declares whether a peer can lead. One that cannot, such as a
    /// [witness](Raft::become_witness), is never the target of a transfer, which would only block
    /// proposals until it times out.
    pub fn set_leader_eligible(&mut self, peer: NodeId, is_eligible: bool) {
        self.successors.set_eligible(peer, is_eligible);
    }

    /// Declares whether a peer understands a [`Body::Propose`](crate::Body::Propose) with a term.
    /// Writes for such a leader are bound to its term. The driver of every such peer must discard
    /// forwarded writes that it has not proposed when its leadership ends.
    pub fn set_accepts_bound_proposals(&mut self, peer: NodeId, accepts: bool) {
        self.forwarder.set_accepts_bound(peer, accepts);
    }

    /// Declares whether a peer understands a [`Body::ReadIndex`](crate::Body::ReadIndex) with a
    /// term. Among such members, a read at a follower takes one round trip instead of two.
    pub fn set_accepts_bound_reads(&mut self, peer: NodeId, accepts: bool) {
        self.reads.set_accepts_bound(peer, accepts);
    }
}
