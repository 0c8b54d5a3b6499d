//! Decides when a leader may act on external resources.

use consensus::Role;

/// The token is the term, which has one leader and which a quorum has stored. The leader holds it once it has applied an entry of
/// that term, and thus all earlier ones. It withdraws the token before it transfers its leadership in order to stop.
pub fn fencing_token(role: Role, term: u64, applied_term: Option<u64>, is_stopping: bool) -> Option<u64> {
    (role == Role::Leader && applied_term == Some(term) && !is_stopping).then_some(term)
}
