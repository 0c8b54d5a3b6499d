//! Tells a membership change by rolling restart from a split of the ensemble. Only server ids decide, never addresses.
//!
//! A previous membership counts toward quorums until a quorum of it runs with the new one (`zab`'s `lists`). A server runs only
//! with a membership that lists it. So if the new one lists no such quorum, the change could never complete:
//!
//! ```text
//!   previous voters   new membership   the first election needs
//!   1 2 3 4 5         3 4 5            a quorum of the previous voters
//!   1 2 3 4 5 6       4 5 6            4, 5 and 6, because one of them has each committed write
//!   1 2 3             4 5 6            only a quorum of the new voters, as in Java
//! ```

use alloc::vec;
use alloc::vec::Vec;
use consensus::NodeId;
use zookeeper_wire::config::{Ensemble, Server};

/// Whether `current` lists a quorum of `previous`, as voters or observers.
pub fn continues(current: &Ensemble, previous: &Ensemble) -> bool {
    previous.configuration().is_quorum(|id| current.servers.contains_key(&id))
}

/// The memberships that stand for `previous` under `current`: itself, or after a split one for each remaining voter.
pub fn remainder(current: &Ensemble, previous: &Ensemble) -> Vec<Ensemble> {
    if continues(current, previous) {
        return vec![previous.clone()];
    }
    let configuration = previous.configuration();
    let remaining = current.servers.iter().filter(|&(&id, _)| configuration.weight(id) > 0);
    let alone = |(&id, server): (&NodeId, &Server)| [(id, Server { observer: false, ..server.clone() })].into();
    remaining.map(|server| Ensemble { servers: alone(server), ..Ensemble::default() }).collect()
}

/// A peer's memberships, newest first, without the servers from which `current` has split. A membership that succeeds one that
/// `current` continues is a growth, and stays whole.
pub fn reported_remainder(current: &Ensemble, reported: &[Ensemble]) -> Vec<Ensemble> {
    let whole = reported.iter().rposition(|membership| continues(current, membership)).map_or(0, |last| last + 1);
    let rest = reported[whole..].iter().flat_map(|membership| remainder(current, membership));
    reported[..whole].iter().cloned().chain(rest).collect()
}

/// Whether a peer with the membership `theirs` has split from the server `me`. Between versions, the later one applies instead.
pub fn has_split_off(theirs: &Ensemble, me: NodeId, current: &Ensemble, previous: &[Ensemble]) -> bool {
    let is_continued = [current].into_iter().chain(previous).any(|own| continues(theirs, own));
    theirs.version == current.version && !theirs.servers.contains_key(&me) && !is_continued
}

/// Whether a server without history takes `theirs`, which seems to have split off, for the membership from which `current` grows.
///
/// The server lines look the same in both cases. After a split, the other voters have a history of their own, which following
/// `theirs` could overwrite. So they must be known to be empty: all of them, or enough to elect a leader without data.
pub fn is_growth(theirs: &Ensemble, current: &Ensemble, is_empty: impl Fn(NodeId) -> bool) -> bool {
    let configuration = current.configuration();
    configuration.is_quorum(&is_empty) || configuration.voters.iter().all(|id| is_empty(*id) || theirs.servers.contains_key(id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;
    use alloc::string::String;

    /// Each digit is a server. Those after a slash are observers.
    fn ensemble(ids: &str) -> Ensemble {
        let (voters, observers) = ids.split_once('/').unwrap_or((ids, ""));
        let role = |id| if observers.contains(id) { "observer" } else { "participant" };
        let lines = voters.chars().chain(observers.chars()).map(|id| format!("server.{id}=z{id}:1:2:{}\n", role(id)));
        lines.collect::<String>().parse().unwrap()
    }

    fn all(memberships: &str) -> Vec<Ensemble> {
        memberships.split_whitespace().map(ensemble).collect()
    }

    #[test]
    fn only_the_remaining_voters_stand_for_a_membership_without_a_remaining_quorum() {
        for (previous, current, expected) in [
            ("12345", "345", "12345"),
            ("123/456", "456/123", "123/456"),
            ("123456", "456", "4 5 6"),
            ("123", "45/1", "1"),
            ("123/456", "456", ""),
        ] {
            assert_eq!(remainder(&ensemble(current), &ensemble(previous)), all(expected), "{previous} to {current}");
        }
    }

    #[test]
    fn a_report_names_new_servers_but_not_those_left_behind() {
        for (current, reported, expected) in
            [("123", "1234567 123", "1234567 123"), ("456", "123/456", ""), ("456", "456 123", "456"), ("145", "123", "1")]
        {
            assert_eq!(reported_remainder(&ensemble(current), &all(reported)), all(expected), "{reported} at {current}");
        }
    }

    #[test]
    fn only_empty_voters_tell_a_growth_from_a_split() {
        let grows = |theirs, current, empty: &[u64]| is_growth(&ensemble(theirs), &ensemble(current), |id| empty.contains(&id.0));
        assert!(grows("1", "12", &[2]) && grows("1", "123", &[2, 3]) && grows("1", "12345", &[2, 3, 4]));
        assert!(!grows("1", "123", &[2]) && !grows("45", "12345", &[1, 2]) && !grows("45", "123/45", &[1]));
    }

    #[test]
    fn a_peer_has_not_split_off_during_a_growth_a_shrink_or_a_reconfig() {
        let is_split =
            |theirs: &Ensemble, current, previous| has_split_off(theirs, NodeId(1), &ensemble(current), &all(previous));
        assert!(is_split(&ensemble("45"), "12345", "") && is_split(&ensemble("456"), "123", "1 2 3"));
        assert!(!is_split(&ensemble("345"), "12345", "") && !is_split(&ensemble("567"), "1234567", "567"));
        assert!(!is_split(&Ensemble { version: 1, ..ensemble("45") }, "12345", ""));
    }
}
