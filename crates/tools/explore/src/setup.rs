//! The clusters that are searched, and the actions that only one protocol has.

mod raft;
mod zab;

use crate::action::Action;
use consensus::Rng;
use script::{ClusterView, MemberView, MessageView, Protocol};

/// A protocol that can be searched.
pub(crate) trait Explored: Protocol {
    const NAME: &'static str;

    /// A random cluster of three to five processes.
    fn random_setup(rng: &mut Rng) -> Setup;

    /// The cluster of a golden script, unless its settings lack a guarantee that is checked.
    fn scripted_setup(commands: Vec<String>) -> Option<Setup>;

    /// The normal schedules of the exhaustive search.
    fn scenarios() -> Vec<Scenario>;

    /// The membership changes that a client of `member` may request.
    fn changes(member: &MemberView, view: &ClusterView) -> Vec<Action>;

    /// The ways in which a stopped member may lose entries.
    fn corruptions(member: &MemberView) -> Vec<Action>;

    /// Whether the transport may deliver `message` twice.
    fn may_copy(message: &MessageView, view: &ClusterView) -> bool;
}

/// The start of a script.
#[derive(Clone)]
pub(crate) struct Setup {
    /// The first command is `cluster`.
    pub(crate) commands: Vec<String>,
    /// The election timeout. Delays are chosen relative to it.
    pub(crate) timeout_ms: u64,
    pub(crate) changes_members: bool,
    /// Zab: the restarts that change a server's list.
    pub(crate) rollout: Vec<Action>,
    /// The faults of other members that must not keep a quorum from recovering.
    pub(crate) tolerated_faults: &'static [&'static str],
}

/// A normal schedule: the actions of clients and operators, each followed by a number of single
/// steps.
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) setup: Setup,
    pub(crate) schedule: Vec<(Action, usize)>,
}

const ALL_FAULTS: [&str; 7] =
    ["isolated", "send-only", "receive-only", "paused", "stalled", "blocked", "partial"];

const COMMON_SETTINGS: [&str; 5] = ["replica=", "seed=", "originals=", "detector=", "early="];

impl Setup {
    fn new(commands: &[&str], timeout_ms: u64) -> Setup {
        let commands = commands.iter().map(|&command| command.to_owned()).collect();
        Setup {
            commands,
            timeout_ms,
            changes_members: true,
            rollout: Vec::new(),
            tolerated_faults: &ALL_FAULTS,
        }
    }

    /// Takes `commands` if all settings of their cluster begin with one of `supported`.
    fn scripted(commands: Vec<String>, supported: &[&str], timeout_ms: u64) -> Option<Setup> {
        let mut settings = commands[0].split(' ').filter(|word| word.contains('='));
        let is_supported = settings.all(|setting| {
            COMMON_SETTINGS.iter().chain(supported).any(|it| setting.starts_with(it))
        });
        is_supported.then_some(Setup {
            commands,
            timeout_ms,
            changes_members: true,
            rollout: Vec::new(),
            tolerated_faults: &ALL_FAULTS,
        })
    }

    /// Appends settings to the `cluster` command. They override earlier ones.
    pub(crate) fn set(&mut self, settings: &[impl AsRef<str>]) {
        for setting in settings {
            self.commands[0] += &format!(" {}", setting.as_ref());
        }
    }

    /// Appends `setting` with a probability of 1 in `odds`, and returns whether it did.
    fn maybe_set(&mut self, rng: &mut Rng, odds: u64, setting: &str) -> bool {
        let is_set = rng.one_in(1, odds);
        self.set(is_set.then_some(setting).as_slice());
        is_set
    }

    /// Makes some of the first `count` members originals, but not all.
    fn set_originals(&mut self, rng: &mut Rng, count: u64) {
        let bits = 1 + rng.below((1 << count) - 2);
        let ids: Vec<String> =
            (1..=count).filter(|id| bits >> (id - 1) & 1 == 1).map(|id| id.to_string()).collect();
        self.set(&[format!("originals=\"{}\"", ids.join(" "))]);
    }
}
