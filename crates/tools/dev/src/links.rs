//! Cuts and heals links between members. Commands are sent over a member's stdin, which only its parent can write to. See
//! `server::cuts`.

use super::board::ClusterView;
use super::plan::MemberPlan;
use super::supervisor::Supervisor;
use std::collections::{BTreeMap, BTreeSet};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::mpsc;

/// The links that are cut, and the channels that send link commands to the members.
#[derive(Default)]
pub(super) struct LinkCutCommander {
    /// Pairs of member indexes, lower index first.
    cut: BTreeSet<[usize; 2]>,
    /// Command channels to the spawned processes, by member index.
    orders: BTreeMap<usize, mpsc::UnboundedSender<String>>,
}

impl LinkCutCommander {
    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cut.contains(&pair(one, other))
    }

    /// Returns the space-separated addresses that a member must block from startup.
    pub(super) fn cut_for(&self, member: usize, planned: &[MemberPlan]) -> String {
        let others = planned.iter().enumerate().filter(|(other, _)| self.is_cut(member, *other));
        others.flat_map(|(_, other)| other.reached_at()).map(|address| address.to_string()).collect::<Vec<_>>().join(" ")
    }

    /// Registers a member that was just started. Later link commands are written to its standard input.
    pub(super) fn started(&mut self, member: usize, mut input: ChildStdin) {
        let (orders, mut received) = mpsc::unbounded_channel::<String>();
        tokio::spawn(async move {
            while let Some(order) = received.recv().await {
                // A write error means that the process has exited.
                if input.write_all(order.as_bytes()).await.is_err() {
                    return;
                }
            }
        });
        self.orders.insert(member, orders);
    }

    fn change(&mut self, [one, other]: [usize; 2], cut: bool, planned: &[MemberPlan]) {
        let changed = if cut { self.cut.insert(pair(one, other)) } else { self.cut.remove(&pair(one, other)) };
        if !changed {
            return;
        }
        let what = if cut { "cut" } else { "heal" };
        for (member, to) in [(one, other), (other, one)] {
            let text: String = planned[to].reached_at().iter().map(|address| format!("{what} {address}\n")).collect();
            if let Some(orders) = self.orders.get(&member) {
                let _ = orders.send(text);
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
        let said = match ends(&self.board, names) {
            Err(why) => why,
            Ok(ends) => {
                self.links.change(ends, cut, &self.planned);
                let [one, other] = names;
                if cut {
                    format!("link between {one} and {other} cut: messages are dropped in both directions")
                } else {
                    format!("link between {one} and {other} healed")
                }
            }
        };
        self.board.say(said);
    }
}

/// Resolves two member names to indexes and checks that their link can be cut.
fn ends(board: &ClusterView, names: &[String; 2]) -> Result<[usize; 2], String> {
    let find = |name: &String| {
        let place = board.members.iter().position(|member| member.name == *name && !member.removed);
        let place = place.ok_or_else(|| format!("unknown member {name}"))?;
        match board.members[place].pid() {
            Some(_) if board.members[place].own_pid().is_none() => {
                Err(format!("{name} was started manually: only links between members started by `quorate dev` can be cut"))
            }
            _ => Ok(place),
        }
    };
    let [one, other] = [find(&names[0])?, find(&names[1])?];
    if one == other { Err(format!("{} has no link to itself", names[0])) } else { Ok([one, other]) }
}

#[cfg(test)]
mod tests {
    use super::super::flavor::ClusterKind;
    use super::*;

    #[test]
    fn only_two_members_that_were_started_here_have_a_link_to_cut() {
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let mut board = ClusterView::new(ClusterKind::Etcd, (1..=3).map(|i| (format!("m{i}"), url(i), url(i + 10))));
        let names = |one: &str, other: &str| [one.to_owned(), other.to_owned()];
        board.started(0, 101);
        assert_eq!(ends(&board, &names("m3", "m1")), Ok([2, 0]), "a member can be partitioned while it is down");
        assert!(ends(&board, &names("m1", "m4")).is_err_and(|why| why.contains("unknown member m4")));
        assert!(ends(&board, &names("m1", "m1")).is_err_and(|why| why.contains("no link to itself")));
        board.members[1].removed = true;
        assert!(ends(&board, &names("m1", "m2")).is_err());
    }

    #[test]
    fn a_link_is_the_same_from_both_ends() {
        let mut links = LinkCutCommander::default();
        links.cut.insert(pair(2, 0));
        assert!(links.is_cut(0, 2) && links.is_cut(2, 0) && !links.is_cut(0, 1));
    }
}
