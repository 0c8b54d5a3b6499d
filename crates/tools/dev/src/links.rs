//! Cuts and heals links between members. Commands are sent over a member's stdin, which only its
//! parent can write to. See `server::cuts`.

use super::cluster_view::ClusterView;
use super::plan::MemberPlan;
use super::supervisor::Supervisor;
use anyhow::{Context, Result, anyhow};
use std::collections::{BTreeMap, BTreeSet};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::mpsc;

/// The links that are cut, and the channels that send link commands to the members.
#[derive(Default)]
pub(super) struct LinkController {
    /// Pairs of member indexes, lower index first.
    cut: BTreeSet<[usize; 2]>,
    /// Command channels to the spawned processes, by member index.
    commands: BTreeMap<usize, mpsc::UnboundedSender<String>>,
}

impl LinkController {
    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&pair(one, other))
    }

    /// Returns the space-separated addresses that a member must block from startup.
    pub(super) fn blocked_addresses(&self, member: usize, plans: &[MemberPlan]) -> String {
        let others = plans.iter().enumerate().filter(|(other, _)| self.is_cut(member, *other));
        others
            .flat_map(|(_, other)| other.peer_addresses())
            .map(|address| address.to_string())
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Registers a member that was just started. Later link commands are written to its standard
    /// input.
    pub(super) fn register(&mut self, member: usize, mut input: ChildStdin) {
        let (commands, mut receiver) = mpsc::unbounded_channel::<String>();
        tokio::spawn(async move {
            while let Some(command) = receiver.recv().await {
                // A write error means that the process has exited.
                if input.write_all(command.as_bytes()).await.is_err() {
                    return;
                }
            }
        });
        self.commands.insert(member, commands);
    }

    fn change(&mut self, [one, other]: [usize; 2], cut: bool, plans: &[MemberPlan]) {
        if cut {
            self.cut.insert(pair(one, other));
        } else {
            self.cut.remove(&pair(one, other));
        }
        let verb = if cut { "cut" } else { "heal" };
        for (member, to) in [(one, other), (other, one)] {
            let text: String = plans[to]
                .peer_addresses()
                .iter()
                .map(|address| format!("{verb} {address}\n"))
                .collect();
            if let Some(commands) = self.commands.get(&member) {
                let _ = commands.send(text);
            }
        }
    }
}

fn pair(one: usize, other: usize) -> [usize; 2] {
    [one.min(other), one.max(other)]
}

impl Supervisor {
    /// Cuts the link between two members, or heals it.
    pub(super) fn cut(&mut self, names: &[String; 2], cut: bool) {
        let message = match resolve_link(&self.cluster, names) {
            Err(error) => format!("{error:#}"),
            Ok([one, other]) if self.links.is_cut(one, other) == cut => return,
            Ok(ends) => {
                self.links.change(ends, cut, &self.plans);
                let [one, other] = names;
                if cut {
                    format!(
                        "link between {one} and {other} cut: messages are dropped in both \
                         directions"
                    )
                } else {
                    format!("link between {one} and {other} healed")
                }
            }
        };
        self.cluster.log(message);
    }
}

/// Resolves two member names to indexes and checks that their link can be cut.
fn resolve_link(cluster: &ClusterView, names: &[String; 2]) -> Result<[usize; 2]> {
    let find = |name: &String| {
        let index =
            cluster.members.iter().position(|member| member.name == *name && !member.removed);
        let index = index.with_context(|| format!("unknown member {name}"))?;
        match cluster.members[index].pid() {
            Some(_) if cluster.members[index].managed_pid().is_none() => Err(anyhow!(
                "{name} was started manually: only links between members started by `quorate dev` \
                 can be cut"
            )),
            _ => Ok(index),
        }
    };
    let [one, other] = [find(&names[0])?, find(&names[1])?];
    if one == other { Err(anyhow!("{} has no link to itself", names[0])) } else { Ok([one, other]) }
}

#[cfg(test)]
mod tests {
    use super::super::flavor::ClusterKind;
    use super::*;

    #[test]
    fn link_requires_two_distinct_managed_members() {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut cluster = ClusterView::new(
            ClusterKind::Etcd,
            (1..=3).map(|i| (format!("m{i}"), url(i), url(i + 10))),
        );
        let names = |one: &str, other: &str| [one.to_owned(), other.to_owned()];
        cluster.on_start(0, 101);
        assert_eq!(
            resolve_link(&cluster, &names("m3", "m1")).unwrap(),
            [2, 0],
            "a member can be partitioned while it is down"
        );
        assert!(
            resolve_link(&cluster, &names("m1", "m4"))
                .is_err_and(|error| error.to_string().contains("unknown member m4"))
        );
        assert!(
            resolve_link(&cluster, &names("m1", "m1"))
                .is_err_and(|error| error.to_string().contains("no link to itself"))
        );
        cluster.members[1].removed = true;
        assert!(resolve_link(&cluster, &names("m1", "m2")).is_err());
    }

    #[test]
    fn link_cut_is_symmetric() {
        let mut links = LinkController::default();
        links.cut.insert(pair(2, 0));
        assert!(links.is_cut(0, 2) && links.is_cut(2, 0) && !links.is_cut(0, 1));
    }
}
