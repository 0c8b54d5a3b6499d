//! Makes a restored cluster skip the revisions that clients may have seen, before it serves any.
//!
//! The members were restored separately and have different clocks. So each proposes the revision of
//! its own clock, and then announces itself. The highest proposal before the first announcement
//! applies on all members, and later ones have no effect.
//!
//! Go etcd ignores the proposal, so it is made only if no initial member runs Go etcd. A member
//! that is added later is safe: a restored log has no beginning, so that member starts from a
//! snapshot that includes its own addition.

use crate::peer::TransportState;
use crate::peer::version::{SHORT_TIMEOUT, member_versions};
use crate::shared::handle::{Operation, ReplicaHandle};
use etcd_member::{RestoreAction, restore_action};
use etcd_storage::PendingRestore;
use futures_util::future::join_all;
use keyspace::{Command, Member, revision_after_restore};
use runtime::clock::wall;
use std::time::Instant;
use storage::Disk;
use tracing::{info, warn};

/// Returns whether this member may announce itself. If not, call it again. `members` is the result
/// of a linearizable read, of which the first succeeded at `since`.
pub(super) async fn skip_revisions(
    handle: &ReplicaHandle,
    shared: &TransportState,
    restore: PendingRestore,
    members: &[Member],
    since: Instant,
) -> bool {
    if Member::any_has_served(members) {
        return true;
    }

    let peers = members.iter().filter(|member| member.id != shared.identity.me.0);
    let versions =
        join_all(peers.map(|member| member_versions(&shared.client, member, SHORT_TIMEOUT))).await;
    let support = versions
        .into_iter()
        .map(|versions| Some(versions?.quorate.is_some_and(|support| support.skips_revisions)));

    match restore_action(restore.is_by_go, &Vec::from_iter(support), since.elapsed()) {
        RestoreAction::Wait => false,
        RestoreAction::Skip => {
            let to = revision_after_restore(restore.revision, wall());
            info!(
                restored = restore.revision,
                proposed = to,
                "skipping the revisions that clients may have seen before the restore"
            );
            matches!(
                handle.request(Operation::Write(Command::SkipRevisions { to })).await,
                Ok(Ok(_))
            )
        }
        RestoreAction::Continue => {
            warn!(
                revision = restore.revision,
                "this restored cluster reuses the revisions after its snapshot, because another \
                 member runs Go etcd or an earlier release, or does not respond and may do so. If \
                 clients have seen them, restore all members again with --bump-revision"
            );
            true
        }
    }
}

/// Lets earlier releases open the data directory, if it was restored.
pub(super) async fn allow_rollback(root: Disk) {
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || PendingRestore::clear(&root)).await
    {
        warn!(%error, "cannot mark the restore as complete; restart this member before you roll it back to \
             an earlier release");
    }
}
