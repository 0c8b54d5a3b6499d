//! Zab's clusters and actions.

use super::{Explored, Scenario, Setup};
use crate::action::Action;
use consensus::{NodeId, Rng};
use script::{ClusterView, MemberView, MessageView, Zab};

/// `syncLimit` ticks of 400 ms.
const TIMEOUT_MS: u64 = 2000;

/// `syncLimit` ticks of 2 s.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

impl Explored for Zab {
    const NAME: &'static str = "zab";

    fn random_setup(rng: &mut Rng) -> Setup {
        let (count, observers) =
            [(3, 0), (3, 0), (3, 0), (3, 1), (4, 0), (4, 1), (4, 1), (5, 0), (5, 1), (5, 2)]
                [rng.below(10) as usize];
        let mut setup = Setup::new(
            &[&format!("cluster {count} replica=on seed={} tick=400ms", rng.below(1000))],
            TIMEOUT_MS,
        );
        setup.changes_members = setup.maybe_set(rng, 2, "reconfig=on");

        if observers > 0 {
            setup.set(&[format!("observers={observers}")]);
            setup.maybe_set(rng, 3, "masters=on");
        }
        if rng.one_in(1, 4) {
            setup.set_originals(rng, count);
        }
        setup.maybe_set(rng, 2, "detector=probes");
        setup.maybe_set(rng, 8, "early=off");
        setup.maybe_set(rng, 3, "history=1");
        setup.maybe_set(rng, 4, "tail=off");

        if rng.one_in(7, 8) {
            setup.commands.push("run 1s".into());
            setup.commands.extend(
                rng.one_in(1, 2)
                    .then(|| ["propose 1 x".into(), "stabilize".into()])
                    .into_iter()
                    .flatten(),
            );
        }

        let mut rng = Rng::new(rng.clone().next_u64());
        if !setup.changes_members
            && observers == 0
            && !setup.commands[0].contains("originals")
            && rng.one_in(2, 3)
        {
            add_removal(&mut setup, count, &mut rng);
        } else if setup.maybe_set(&mut rng, 2, "records=on") {
            setup.commands.extend([
                format!("save {}", 1 + rng.below(count)),
                "propose 1 x".into(),
                "run 1s".into(),
            ]);
        }
        setup
    }

    fn scripted_setup(commands: Vec<String>) -> Option<Setup> {
        let timeout_ms =
            if commands[0].contains("tick=400ms") { TIMEOUT_MS } else { DEFAULT_TIMEOUT_MS };
        let supported =
            ["tick=400ms", "reconfig=", "observers=", "masters=", "history=", "tail=", "records="];

        // A fault before the fence can make such a script lose writes; see `add_removal`.
        if commands.iter().any(|command| command.contains(" servers=")) {
            return None;
        }

        let mut setup = Setup::scripted(commands, &supported, timeout_ms)?;
        setup.changes_members = setup.commands[0].contains("reconfig=on");
        Some(setup)
    }

    /// The voter with the highest id is the first leader.
    fn scenarios() -> Vec<Scenario> {
        let on = |verb, id, rest| Action::OnMember(verb, NodeId(id), rest);
        let scenario = |name, settings: &str, commands: &[&str], schedule| {
            let cluster = format!("cluster {settings} replica=on tick=400ms");
            let mut setup = Setup::new(
                &[&[&cluster, "run 1s", "propose 1 x", "stabilize"], commands].concat(),
                TIMEOUT_MS,
            );
            setup.changes_members = settings.contains("reconfig=on");
            Scenario { name, setup, schedule }
        };
        let requests =
            || vec![(on("propose", 1, "x"), 7), (on("read", 2, ""), 2), (on("read", 3, ""), 4)];
        let failover = || vec![(on("propose", 1, "x"), 2), (on("kill", 3, ""), 24)];
        let lagging = ["kill 1", "propose 2 x", "propose 2 x", "stabilize"];

        vec![
            scenario("requests", "3 detector=probes", &[], requests()),
            scenario(
                "observer",
                "4 observers=1 masters=on",
                &[],
                vec![(on("propose", 4, "x"), 9), (on("read", 4, ""), 4)],
            ),
            scenario("failover", "3 detector=probes", &[], failover()),
            scenario("mixed", "3 originals=\"2 3\"", &[], failover()),
            scenario("diff", "3", &lagging, vec![(on("restart", 1, ""), 24)]),
            scenario("repair", "3", &["kill 1", "corrupt 1"], vec![(on("restart", 1, ""), 22)]),
            scenario("transfer", "3", &[], vec![(Action::Transfer(NodeId(3), NodeId(1)), 30)]),
            scenario(
                "reconfig",
                "3 reconfig=on",
                &[],
                vec![(Action::Reconfig { at: NodeId(1), voters: 0b110, observers: 0 }, 22)],
            ),
        ]
    }

    /// One server becomes a voter, an observer or no member, or a voter trades places with another
    /// server.
    fn changes(member: &MemberView, view: &ClusterView) -> Vec<Action> {
        let (_, known) = member.standing.memberships.last().expect("a member has a membership");
        let bit = |id: &NodeId| 1u16 << id.0;
        let voters = known.voters.iter().map(bit).sum::<u16>();
        let observers = known.learners.iter().map(bit).sum::<u16>();
        let servers = || view.members.iter().map(|it| bit(&it.id));

        let moves = servers().flat_map(|it| {
            [
                (voters | it, observers & !it),
                (voters & !it, observers | it),
                (voters & !it, observers & !it),
            ]
        });
        let joiners = servers().filter(|it| voters & it == 0);
        let trades = joiners.flat_map(|new| {
            servers()
                .filter(|old| voters & old != 0)
                .map(move |old| (voters ^ old ^ new, observers & !new))
        });
        // As with `standaloneEnabled=true`, two voters must remain.
        let changes = moves
            .chain(trades)
            .filter(|&change| change != (voters, observers) && change.0.count_ones() >= 2);
        changes
            .map(|(voters, observers)| Action::Reconfig { at: member.id, voters, observers })
            .collect()
    }

    fn corruptions(member: &MemberView) -> Vec<Action> {
        ["", "bound=off"].map(|rest| Action::OnMember("corrupt", member.id, rest)).into()
    }

    /// A server sends its last notification again on a new election connection.
    fn may_copy(message: &MessageView, _: &ClusterView) -> bool {
        !message.is_on_connection
    }
}

/// Lets the search remove all but the first servers by a rolling restart.
fn add_removal(setup: &mut Setup, count: u64, rng: &mut Rng) {
    const LISTS: [&str; 5] = [
        r#"servers="1""#,
        r#"servers="1 2""#,
        r#"servers="1 2 3""#,
        r#"servers="1 2 3 4""#,
        r#"servers="1 2 3 4 5""#,
    ];
    let remaining = 1 + rng.below(count - 1);
    let restart_with = |size: u64| {
        (1..=remaining)
            .map(move |id| Action::OnMember("restart", NodeId(id), LISTS[size as usize - 1]))
    };

    if 2 * remaining >= count {
        // The operator may also change their mind.
        setup.rollout = restart_with(remaining)
            .chain(restart_with(remaining))
            .chain(restart_with(count))
            .collect();
    } else {
        // No server can tell a partition from a stopped majority. So faults begin once that
        // majority has seen the new list.
        let restarts = restart_with(remaining).map(|restart| restart.to_string());
        setup
            .commands
            .extend(["run 1s".to_owned()].into_iter().chain(restarts).chain(["run 2s".to_owned()]));
    }
}
