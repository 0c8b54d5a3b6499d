//! Decides whether a restored cluster can skip revisions. A member that ignored the entry would
//! diverge.

use core::time::Duration;

/// Maximum time for which a cluster that Go's tool has restored waits for its last members.
const SILENT_PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// What a restored member does before it announces itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreAction {
    /// Propose [`keyspace::Command::SkipRevisions`].
    Skip,
    /// Ask the peers again.
    Wait,
    /// Continue at the restored revision, as Go etcd does.
    Continue,
}

/// `peers` has whether each other member applies the entry, or `None` if it does not respond.
/// `waited` is the time since the cluster has had a leader.
///
/// Go etcd cannot run on a directory that Quorate has restored, so a silent peer matters only after
/// a restore by Go's tool.
pub fn restore_action(
    is_restored_by_go: bool,
    peers: &[Option<bool>],
    waited: Duration,
) -> RestoreAction {
    if peers.contains(&Some(false)) {
        RestoreAction::Continue
    } else if !is_restored_by_go || !peers.contains(&None) {
        RestoreAction::Skip
    } else if waited < SILENT_PEER_TIMEOUT {
        RestoreAction::Wait
    } else {
        RestoreAction::Continue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_are_skipped_only_if_no_peer_can_run_go_etcd() {
        for (is_restored_by_go, peers, waited, expected) in [
            (false, [Some(true), None], Duration::ZERO, RestoreAction::Skip),
            (false, [Some(false), None], Duration::ZERO, RestoreAction::Continue),
            (true, [Some(true), Some(true)], SILENT_PEER_TIMEOUT, RestoreAction::Skip),
            (true, [Some(true), Some(false)], Duration::ZERO, RestoreAction::Continue),
            (true, [Some(true), None], Duration::ZERO, RestoreAction::Wait),
            (true, [Some(true), None], SILENT_PEER_TIMEOUT, RestoreAction::Continue),
        ] {
            assert_eq!(
                restore_action(is_restored_by_go, &peers, waited),
                expected,
                "{is_restored_by_go} {peers:?} {waited:?}"
            );
        }
    }
}
