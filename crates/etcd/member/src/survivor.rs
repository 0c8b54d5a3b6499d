//! Tells the survivor of a quorum loss from a member that may be partitioned.

use crate::LinkState;

/// Whether the other voters, given the links to them, may form a quorum that acknowledges writes
/// without this member. Only a voter that refuses connections is known not to run.
pub fn others_may_have_quorum(links: &[LinkState], is_voter: bool) -> bool {
    let running = links.iter().filter(|&&link| link != LinkState::Refused).count();
    2 * running > links.len() + usize::from(is_voter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refused_connections_rule_out_a_quorum_of_the_others() {
        use LinkState::{Lost, New, Refused};
        assert!(others_may_have_quorum(&[Lost, New], true));
        assert!(others_may_have_quorum(&[Lost, Lost, Refused], false));
        assert!(!others_may_have_quorum(&[Lost, Refused], true));
        assert!(!others_may_have_quorum(&[Lost], true));
    }
}
