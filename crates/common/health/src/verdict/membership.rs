//! The results of a change of ZooKeeper's server lines.

use super::{Judgement, MemberState, reports};
use crate::{Kind, Member, Severity};
use std::collections::BTreeSet;

impl Judgement<'_> {
    pub(super) fn check_membership(&mut self) {
        self.check_split();
        self.check_previous_memberships();
        self.check_unconfirmed_removal();
    }

    fn check_split(&mut self) {
        let rejections = reports(self.cluster).flat_map(|(member, facts)| {
            facts.split_peers.iter().map(move |peer| (&member.id, peer))
        });
        let pairs: Vec<_> =
            rejections.flat_map(|(one, other)| [(one, other), (other, one)]).collect();
        let Some(&(first, _)) = pairs.first() else { return };

        let opposite = |side: &BTreeSet<&String>| {
            pairs.iter().filter(|pair| side.contains(pair.0)).map(|pair| pair.1).collect()
        };
        let other: BTreeSet<&String> = opposite(&BTreeSet::from([first]));
        let one: BTreeSet<&String> = opposite(&other);
        let text = format!(
            "the data of {} conflicts with that of {}, after a split or a separate start, so they \
             reject each other. Stop the side that you give up, empty its data directories except \
             for myid, and start it again",
            servers(&one),
            servers(&other)
        );
        let smaller = if one.len() <= other.len() { one } else { other };
        let members: Vec<&Member> =
            self.cluster.members.iter().filter(|member| smaller.contains(&member.id)).collect();
        self.report(Kind::EnsembleSplit, Severity::Critical, &members, text);
    }

    fn check_previous_memberships(&mut self) {
        let cluster = self.cluster;
        let is_running = |id: &String| {
            cluster.members.iter().any(|it| it.id == *id && self.state(it) != MemberState::Down)
        };
        let lacks_majority = |voters: &&Vec<String>| {
            2 * voters.iter().filter(|id| is_running(id)).count() <= voters.len()
        };
        let mut required = reports(cluster).flat_map(|(_, facts)| &facts.other_memberships);
        let Some(voters) = required.find(lacks_majority) else { return };
        if self.leader.is_some() {
            return;
        }

        let missing: BTreeSet<&String> = voters.iter().filter(|id| !is_running(id)).collect();
        let text = match &voters[..] {
            [id] => format!(
                "the election waits for server {id}, which may have the only copy of writes since \
                 a change of server lines, such as a start with only its own line. Start it with \
                 the correct lines. If it is lost, delete its line and restart the others"
            ),
            _ => format!(
                "a change of server lines is unfinished, so the election also needs a majority of \
                 {}. Start {}, or force the change",
                servers(&voters.iter().collect()),
                servers(&missing)
            ),
        };
        let members: Vec<&Member> =
            cluster.members.iter().filter(|member| missing.contains(&member.id)).collect();
        self.report(Kind::MembershipBlocked, Severity::Critical, &members, text);
    }

    fn check_unconfirmed_removal(&mut self) {
        let reporters = reports(self.cluster).filter(|(_, facts)| facts.has_unconfirmed_removal);
        let members: Vec<&Member> = reporters.map(|(member, _)| member).collect();
        if !members.is_empty() {
            let text = format!(
                "{} continued without a removed majority that did not respond, and may lack its \
                 writes. Stop the removed servers, and keep their data until you have checked",
                self.names(&members)
            );
            self.report(Kind::RemovalUnconfirmed, Severity::Warning, &members, text);
        }
    }
}

/// Names servers that the membership may omit.
fn servers(ids: &BTreeSet<&String>) -> String {
    let ids: Vec<&str> = ids.iter().map(|id| id.as_str()).collect();
    match ids.split_last() {
        Some((last, others @ [_, ..])) => format!("servers {} and {last}", others.join(", ")),
        _ => format!("server {}", ids.concat()),
    }
}
