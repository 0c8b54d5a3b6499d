//! Raft's clusters and actions.

use super::{Explored, Scenario, Setup};
use crate::action::Action;
use consensus::{NodeId, Rng};
use script::{ClusterView, MemberView, MessageView, Raft};

/// The default election timeout.
const TIMEOUT_MS: u64 = 1000;

/// The voter that is never removed, so that a cluster always has one.
const PERMANENT_VOTER: NodeId = NodeId(2);

impl Explored for Raft {
    const NAME: &'static str = "raft";

    fn random_setup(rng: &mut Rng) -> Setup {
        let (voters, count) =
            [(3, 3), (3, 3), (2, 3), (3, 4), (3, 4), (2, 4), (4, 4), (3, 5), (4, 5), (5, 5)]
                [rng.below(10) as usize];
        let mut setup = Setup::new(
            &[&format!("cluster {voters} replica=on seed={}", rng.below(1000))],
            TIMEOUT_MS,
        );
        setup.changes_members = voters < count || rng.one_in(1, 2);

        // Go etcd has no lease reads that Quorate could rely on.
        if !setup.maybe_set(rng, 6, "leasereads=on") && rng.one_in(1, 4) {
            setup.set_originals(rng, voters);
        }
        setup.set(rng.one_in(3, 4).then_some("boundreads=on").as_slice());
        setup.maybe_set(rng, 2, "detector=probes");
        setup.maybe_set(rng, 2, "heartbeat=200ms");
        setup.maybe_set(rng, 8, "early=off");
        setup.maybe_set(rng, 4, "inflight=1");
        setup.maybe_set(rng, 3, "bytes=1");
        setup.maybe_set(rng, 4, "cache=1");
        // Without Pre-Vote, a member that cannot hear the leader disrupts it (thesis §9.6).
        if setup.maybe_set(rng, 10, "prevote=off") {
            setup.tolerated_faults = &["isolated", "receive-only", "paused"];
        }

        let has_records = setup.maybe_set(rng, 2, "records=on");

        setup.commands.extend((voters + 1..=count).map(|id| format!("join {id}")));
        if rng.one_in(7, 8) {
            setup.commands.push("run 2s".into());
            if voters < count && rng.one_in(2, 3) {
                setup
                    .commands
                    .extend([format!("change 1 \"learn {}\"", voters + 1), "run 200ms".into()]);
            }
            if has_records && rng.one_in(1, 2) {
                setup.changes_members = false;
                setup.commands.extend([
                    format!("save {}", 1 + rng.below(voters)),
                    "propose 1 x".into(),
                    "run 2s".into(),
                ]);
            }
        }
        setup
    }

    /// Fixed timers are kept, unless a member would wait for many timeouts.
    fn scripted_setup(commands: Vec<String>) -> Option<Setup> {
        let timers = ["1=1", "2=1", "3=1", "4=1", "5=1"];
        let supported = [
            "leasereads=",
            "boundreads=",
            "records=",
            "heartbeat=400ms",
            "inflight=",
            "checkquorum=on",
            "lease=on",
            "prevote=on",
        ];
        Setup::scripted(commands, &[&timers[..], &supported].concat(), TIMEOUT_MS)
    }

    /// With fixed timers, member 1 is the first leader.
    fn scenarios() -> Vec<Scenario> {
        let on = |verb, id, rest| Action::OnMember(verb, NodeId(id), rest);
        let change = |at, verb, id| Action::Change(NodeId(at), verb, NodeId(id));
        let scenario = |name, commands: &[&str], schedule| Scenario {
            name,
            setup: Setup::new(commands, TIMEOUT_MS),
            schedule,
        };
        let three = "cluster 3 replica=on boundreads=on detector=probes";
        let requests =
            || vec![(on("propose", 2, "x"), 7), (on("read", 3, ""), 3), (on("read", 1, ""), 5)];

        vec![
            scenario("requests", &[three, "run 2s"], requests()),
            scenario(
                "mixed",
                &["cluster 3 replica=on boundreads=on originals=\"1\"", "run 2s"],
                requests(),
            ),
            scenario("lease", &["cluster 3 replica=on leasereads=on", "run 2s"], requests()),
            scenario(
                "failover",
                &[three, "run 2s"],
                vec![(on("propose", 3, "x"), 2), (on("kill", 1, ""), 18)],
            ),
            scenario(
                "transfer",
                &[three, "run 2s"],
                vec![(on("propose", 3, "x"), 1), (Action::Transfer(NodeId(1), NodeId(2)), 20)],
            ),
            scenario(
                "promotion",
                &[
                    "cluster 2 replica=on boundreads=on",
                    "join 3",
                    "run 2s",
                    "change 1 \"learn 3\"",
                    "run 1s",
                ],
                vec![(change(2, "add", 3), 2), (on("propose", 1, "x"), 12)],
            ),
            scenario("removal", &[three, "run 2s"], vec![(change(3, "remove", 1), 22)]),
            scenario(
                "five",
                &["cluster 5 replica=on boundreads=on", "run 2s"],
                vec![(on("read", 3, ""), 8)],
            ),
        ]
    }

    fn changes(member: &MemberView, view: &ClusterView) -> Vec<Action> {
        let (_, known) = member.standing.memberships.last().expect("a member has a membership");
        let verbs = |id: NodeId| match id {
            PERMANENT_VOTER => &[][..],
            _ if known.voters.contains(&id) => &["remove"],
            _ if known.learners.contains(&id) => &["add", "remove"],
            _ => &["learn"],
        };
        view.members
            .iter()
            .flat_map(|it| verbs(it.id).iter().map(|verb| Action::Change(member.id, verb, it.id)))
            .collect()
    }

    fn corruptions(member: &MemberView) -> Vec<Action> {
        let id = member.id;
        let last = member.standing.rank.1.index;
        let mut kept = vec![0, last.saturating_sub(2), last.saturating_sub(1)];
        kept.dedup();
        kept.into_iter()
            .flat_map(|after| {
                [true, false].map(|has_bound| Action::Corrupt { id, after, has_bound })
            })
            .collect()
    }

    /// Go etcd would apply a repeated proposal twice, and count stale heartbeat responses for a
    /// repeated ReadIndex request.
    fn may_copy(message: &MessageView, view: &ClusterView) -> bool {
        let is_request = matches!(message.name, "Propose" | "ReadIndex");
        message.name != "InstallSnapshot"
            && !(is_request && view.members.iter().any(|member| member.is_original))
    }
}
