//! Runs random schedules on one cluster, and resumes them from rarely seen states (as in ModelFuzz,
//! OOPSLA 2025).
//!
//! Each run uses a random subset of the cluster's kinds of actions ("swarm testing", Groce et al.,
//! 2012), so that some runs have many actions of one kind. A search is a function of its seed.

use crate::action::{Action, Kind};
use crate::finding::Finding;
use crate::novelty;
use crate::run::{self, Counts, Run};
use crate::setup::Explored;
use consensus::{Rng, Role};
use script::ClusterView;
use std::collections::HashMap;

const RUNS_PER_CLUSTER: usize = 400;
const ACTIONS_PER_RUN_MAX: u64 = 40;
/// Maximum length of a script from which a run resumes. It bounds the cost of a fork, and of
/// shrinking.
const RESUMED_ACTIONS_MAX: usize = 200;
/// Number of saved states, of which the rarest is resumed.
const CANDIDATES: usize = 4;
/// One in this many new states is checked for liveness, as is the last state of each run.
const RECOVERY_ODDS: u64 = 4;

/// The kinds that undo a fault. Every run has them.
const REPAIRS: [Kind; 4] = [Kind::Heal, Kind::Restart, Kind::Resume, Kind::Sync];

pub(crate) fn search<P: Explored>(
    seed: u64,
    settings: &[String],
    counts: &mut Counts,
) -> Result<(), Finding> {
    let mut rng = Rng::new(seed).fork();
    let mut setup = P::random_setup(&mut rng);
    setup.set(settings);
    Search::new(vec![Run::<P>::start(setup)?], rng, counts).run()
}

/// Searches one cluster from several of its states.
pub(crate) fn search_from<P: Explored>(
    starts: Vec<Run<P>>,
    seed: u64,
    counts: &mut Counts,
) -> Result<(), Finding> {
    Search::new(starts, Rng::new(seed).fork(), counts).run()
}

struct Search<'a, P: Explored> {
    rng: Rng,
    kinds: Vec<Kind>,
    starts: Vec<Run<P>>,
    /// Runs that reached an abstract state first, with that state.
    saved: Vec<(u64, Run<P>)>,
    /// How often each abstract state was reached or resumed.
    visits: HashMap<u64, u32>,
    counts: &'a mut Counts,
}

impl<'a, P: Explored> Search<'a, P> {
    fn new(starts: Vec<Run<P>>, mut rng: Rng, counts: &'a mut Counts) -> Self {
        let kinds =
            Kind::deviations().filter(|kind| REPAIRS.contains(kind) || rng.one_in(2, 3)).collect();
        Search { rng, kinds, starts, saved: Vec::new(), visits: HashMap::new(), counts }
    }

    fn run(mut self) -> Result<(), Finding> {
        self.counts.clusters += 1;
        (0..RUNS_PER_CLUSTER).try_for_each(|number| self.run_once(number))
    }

    fn run_once(&mut self, number: usize) -> Result<(), Finding> {
        self.counts.runs += 1;
        let mut run = self.choose_start(number);
        let kinds = self.choose_kinds();

        let mut view = run.view();
        for _ in 0..=self.rng.below(ACTIONS_PER_RUN_MAX) {
            let action = self.choose_action(&kinds, &view, &run);
            run.apply(action, self.counts)?;
            view = run.view();

            let state = novelty::abstract_state(&view);
            let visits = self.visits.entry(state).or_default();
            *visits += 1;
            if *visits == 1 && self.rng.one_in(1, RECOVERY_ODDS) {
                self.check_recovery(&run, &view)?;
                self.saved.extend(
                    (run.actions.len() <= RESUMED_ACTIONS_MAX).then(|| (state, run.clone())),
                );
            }
        }
        self.check_recovery(&run, &view)
    }

    fn choose_start(&mut self, number: usize) -> Run<P> {
        if self.saved.is_empty() || self.rng.one_in(1, 4) {
            return self.starts[number % self.starts.len()].clone();
        }

        let candidates =
            (0..CANDIDATES).map(|_| &self.saved[self.rng.below(self.saved.len() as u64) as usize]);
        let (state, run) = candidates
            .min_by_key(|(state, run)| (self.visits[state], run.actions.len()))
            .expect("there are candidates");
        *self.visits.entry(*state).or_default() += 1;
        run.clone()
    }

    /// Returns kinds with repetitions, which are their weights.
    fn choose_kinds(&mut self) -> Vec<Kind> {
        let mut kinds = Vec::new();
        for &kind in &self.kinds {
            let weight = if REPAIRS.contains(&kind) {
                1 + self.rng.below(3)
            } else {
                [0, 0, 0, 1, 1, 3][self.rng.below(6) as usize]
            };
            kinds.extend((0..weight).map(|_| kind));
        }

        let steps = kinds.len() as u64 * (1 + self.rng.below(4)) / 4;
        kinds.extend((0..steps).map(|_| Kind::Step));
        kinds
    }

    fn choose_action(&mut self, kinds: &[Kind], view: &ClusterView, run: &Run<P>) -> Action {
        loop {
            let kind = *pick(&mut self.rng, kinds).expect("every run has steps");
            let mut actions = kind.actions::<P>(view, &run.setup);

            // Most faults and requests matter only at the leader.
            let concerns_leader = |action: &Action| {
                view.members.iter().any(|it| it.role == Role::Leader && action.concerns(it.id))
            };
            if self.rng.one_in(1, 3) && actions.iter().any(concerns_leader) {
                actions.retain(concerns_leader);
            }
            if let Some(&action) = pick(&mut self.rng, &actions) {
                return action;
            }
        }
    }

    /// Checks one of the sets that must recover, usually a minimal one.
    fn check_recovery(&mut self, run: &Run<P>, view: &ClusterView) -> Result<(), Finding> {
        let mut sets = run::recovering_sets(view);
        if self.rng.one_in(2, 3) {
            sets.retain(|&(_, is_minimal)| is_minimal);
        }

        let others =
            pick(&mut self.rng, run.setup.tolerated_faults).expect("isolation is always tolerated");
        pick(&mut self.rng, &sets)
            .map_or(Ok(()), |(set, _)| run.check_recovery(set, others, self.counts))
    }
}

fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> Option<&'a T> {
    (!items.is_empty()).then(|| &items[rng.below(items.len() as u64) as usize])
}

#[cfg(test)]
mod tests {
    use super::*;
    use script::Raft;

    #[test]
    fn search_finds_that_a_lease_needs_check_quorum() {
        let settings = ["checkquorum=off".to_owned()];
        let finding = (1..=5)
            .try_for_each(|seed| search::<Raft>(seed, &settings, &mut Counts::default()))
            .err()
            .unwrap();
        assert!(
            finding.failure.to_string().starts_with("a healthy quorum did not recover"),
            "{}",
            finding.failure
        );
    }
}
