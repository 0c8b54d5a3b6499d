//! The members whose disks were wiped or put back to copies, and whose votes do not count yet.

use super::quorum::failures_to_lose;
use super::{Judgement, MemberState, reports};
use crate::{Kind, Member, Product, Severity};

fn has_forgotten(member: &Member) -> bool {
    member.facts.as_ref().is_some_and(|facts| facts.forgotten.is_some())
}

impl Judgement<'_> {
    pub(super) fn check_forgotten(&mut self) {
        let cluster = self.cluster;
        let Some(forgotten) = reports(cluster).find_map(|(_, facts)| facts.forgotten.as_ref())
        else {
            return;
        };
        let members: Vec<_> =
            cluster.members.iter().filter(|member| has_forgotten(member)).collect();
        let names = self.names(&members);
        let cause =
            format!("{names} {} lost synced data", if members.len() == 1 { "has" } else { "have" });

        let archived = reports(cluster)
            .filter_map(|(_, facts)| facts.forgotten.as_ref())
            .find_map(|it| it.archive.as_ref());
        if self.leader.is_none()
            && let Some(archive) = archived
        {
            let text = format!(
                "{cause} that the backup archive {archive} has. Start a server that has it, or run \
                 `quorate backup restore`. To start EMPTY instead, run `{}` on {names}, and \
                 restart",
                forgotten.accept_command
            );
            return self.report(Kind::MemberForgot, Severity::Critical, &members, text);
        }

        let is_former = |id: &&String| {
            self.leader.is_none() && cluster.members.iter().all(|member| member.id != **id)
        };
        let former = forgotten.awaited.iter().filter(is_former);
        let former: Vec<_> = former
            .map(|id| Member {
                id: id.clone(),
                name: format!("former member {id}"),
                ..Member::default()
            })
            .collect();

        let is_down = |member: &Member| self.state(member) == MemberState::Down;
        let awaited: Vec<_> = cluster
            .members
            .iter()
            .filter(|member| member.is_voter && is_down(member))
            .chain(&former)
            .collect();
        let has_quorum =
            failures_to_lose(&cluster.members, |member| !is_down(member) && !has_forgotten(member))
                > 0;
        if has_quorum && former.is_empty() || awaited.is_empty() {
            return self.report(
                Kind::MemberForgot,
                Severity::Warning,
                &members,
                format!("{cause}, and must catch up to vote"),
            );
        }

        let place = match cluster.product {
            Product::Etcd => {
                let voters = reports(cluster).filter(|(member, _)| member.is_voter);
                let newest =
                    voters.max_by_key(|(member, facts)| (facts.applied, !has_forgotten(member)));
                format!(
                    "on {}, after stopping all members",
                    newest.map_or(names, |(member, _)| self.name(member))
                )
            }
            Product::ZooKeeper => format!("on {names}"),
        };
        let text = format!(
            "{cause}, so the election waits for {}. To accept the loss of the latest writes \
             instead, run `{}` {place}",
            self.names(&awaited),
            forgotten.accept_command
        );
        self.report(Kind::MemberForgot, Severity::Critical, &members, text);
    }
}
