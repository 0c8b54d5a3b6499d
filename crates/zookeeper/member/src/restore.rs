//! The decisions that replace an ensemble's history with an uploaded snapshot (DESIGN: restore).
//!
//! ```text
//!   follower ── requests leadership ──▶ leader, which steps down and votes for it
//!   leader of epoch e     assigns the tree a zxid R in e, above all its proposals, and writes snapshot.R
//!                         stops serving, sets its data aside, installs the snapshot
//!                         restarts the protocol: it has the highest zxid and is elected
//!   other servers         their logs end before R, where the leader's begins, so they receive the snapshot (SNAP)
//! ```
//!
//! To Zab this is an ordinary proposal. Only the leader of e assigns zxids in e, so R is unique. It
//! is committed once a quorum has it, and is not served before that. If the others elect a leader
//! without R, that leader requests a truncation. This server cannot truncate a snapshot, so it
//! receives that leader's snapshot instead.
//!
//! The ensemble may have been started on empty directories for the restore, so its next epoch is
//! above the [floor](znodes::epoch_floor) of the restored tree.

use consensus::{HardState, NodeId, Position};
use zab::{Message, Notification, State, Vote, Zab};

/// Number of zxids reserved for transactions that arrive while the snapshot is written. The
/// snapshot's zxid comes after them.
pub const ZXID_GAP: u64 = 1 << 24;
/// Maximum number of epochs that a snapshot may be ahead. Peers reject much larger epoch jumps.
const EPOCHS_AHEAD_MAX: u64 = 1 << 20;

const _: () = assert!(znodes::CLOCK_EPOCH_MAX <= zab::EPOCH_FLOOR_MAX);

/// Whether a tree whose last transaction is `latest` would force an epoch that the ensemble cannot
/// adopt. Servers of 0.4.0 and earlier accept no epoch from the clock.
pub fn is_too_far_ahead(latest: Position, accepted_epoch: u64, accepts_clock_epochs: bool) -> bool {
    let plausible = if accepts_clock_epochs {
        accepted_epoch.max(zab::EPOCH_FLOOR_MAX)
    } else {
        accepted_epoch
    };
    latest.epoch > plausible
        && latest.epoch > (plausible + EPOCHS_AHEAD_MAX).min(i32::MAX as u64 - EPOCHS_AHEAD_MAX)
}

/// Returns the leader, and a request for its leadership: a FOLLOWING notification that votes for
/// its sender, which occurs nowhere else. The vote beats all others from this epoch. This is safe
/// whatever the local log contains, because it is compared with a quorum's logs before this server
/// leads (DESIGN: final wait).
pub fn leadership_request(zab: &Zab) -> Option<(NodeId, Notification)> {
    let leader = zab.leader().filter(|&leader| leader != zab.id())?;
    let end = Position::new(zab.current_epoch(), u32::MAX.into());
    let vote = Vote { epoch: end.epoch as i64, zxid: end.zxid() as i64, leader: zab.id().0 as i64 };
    Some((leader, Notification { state: State::Following, vote, round: zab.round() }))
}

/// If `message` is a leadership request: whether to transfer leadership to `peer`. The leader of
/// the vote's epoch does, unless it is running a restore itself. The protocol must not receive the
/// message.
pub fn grants_leadership(
    zab: &Zab,
    peer: NodeId,
    message: &Message,
    is_restoring: bool,
) -> Option<bool> {
    let &Message::Notification(Notification { state: State::Following, vote, .. }) = message else {
        return None;
    };
    (vote.leader == peer.0 as i64)
        .then(|| !is_restoring && zab.established().is_some_and(|epoch| epoch as i64 == vote.epoch))
}

/// The zxid that the leader of `epoch`, whose log ends at `last`, assigns to a tree whose last
/// transaction is `latest`. It leaves `gap` zxids for other proposals.
pub fn assign_position(
    epoch: u64,
    last: Position,
    gap: u64,
    latest: Position,
    is_standalone: bool,
) -> Position {
    let index = last.max(Position::new(epoch, 0)).index + gap;
    let local = Position::new(epoch, index.min(u64::from(u32::MAX) - 1));
    // No other server uses a standalone server's epoch, so it can continue from the snapshot's
    // zxid, as Java does.
    if is_standalone { local.max(latest) } else { local }
}

/// Whether a snapshot may still be installed at the `position` that the leader of `epoch` assigned.
/// Nothing may be proposed between this check and the installation. With `reconfig`,
/// `membership_versions` are those in the snapshot and of the ensemble.
pub fn may_install(
    zab: &Zab,
    epoch: u64,
    position: Position,
    membership_versions: Option<(i64, i64)>,
) -> bool {
    let owns_position = zab.established() == Some(epoch) && zab.last() < position;
    consensus::Consensus::serving(zab)
        && owns_position
        && membership_versions.is_none_or(|(stored, active)| active <= stored)
}

/// The epochs to persist before the snapshot, whose tree must continue above `epoch_floor`. A
/// server that receives the snapshot has accepted an even later epoch, and so has every future
/// leader of this tree.
pub fn hard_state(zab: &Zab, epoch_floor: u64) -> HardState {
    HardState {
        epoch: zab.accepted_epoch().max(epoch_floor),
        current: zab.current_epoch(),
        ..HardState::default()
    }
}
