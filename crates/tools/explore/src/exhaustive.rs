//! Tries every schedule that deviates from a scenario's normal schedule a bounded number of times.
//!
//! States are never merged, so no schedule within the bounds is missed. At the end of each
//! schedule, every minimal set of members that must recover is repaired alone.

use crate::action::{Action, Kind};
use crate::finding::Finding;
use crate::run::{self, Counts, Run};
use crate::setup::{Explored, Scenario};
use script::ProcessState;
use std::iter;

pub(crate) struct Bounds {
    pub(crate) deviations: usize,
    /// Maximum number of normal actions between two deviations.
    pub(crate) window: usize,
    pub(crate) kinds: Vec<Kind>,
}

pub(crate) fn search<P: Explored>(
    scenario: &Scenario,
    settings: &[String],
    bounds: &Bounds,
    counts: &mut Counts,
) -> Result<(), Finding> {
    counts.clusters += 1;
    let mut setup = scenario.setup.clone();
    setup.set(settings);

    let with_steps = |&(action, steps): &(Action, usize)| {
        iter::once(action).chain(iter::repeat_n(Action::Step(1), steps))
    };
    let schedule: Vec<Action> = scenario.schedule.iter().flat_map(with_steps).collect();
    Search { bounds, counts }.follow(
        Run::<P>::start(setup)?,
        &schedule,
        bounds.deviations,
        usize::MAX,
    )
}

struct Search<'a> {
    bounds: &'a Bounds,
    counts: &'a mut Counts,
}

impl Search<'_> {
    /// Runs the rest of the schedule, and branches before each of its first `window` actions.
    fn follow<P: Explored>(
        &mut self,
        mut run: Run<P>,
        schedule: &[Action],
        deviations: usize,
        window: usize,
    ) -> Result<(), Finding> {
        for (at, &action) in schedule.iter().enumerate() {
            if deviations > 0 && at <= window {
                self.branch(&run, &schedule[at..], deviations - 1)?;
            }

            let is_running = |id| {
                run.view()
                    .members
                    .iter()
                    .any(|it| it.id == id && it.process == ProcessState::Running)
            };
            if action.client_member().is_none_or(is_running) {
                run.apply(action, self.counts)?;
            }
        }

        self.counts.runs += 1;
        run::minimal_sets(&run.view())
            .try_for_each(|set| run.check_recovery(&set, "isolated", self.counts))
    }

    fn branch<P: Explored>(
        &mut self,
        run: &Run<P>,
        schedule: &[Action],
        deviations: usize,
    ) -> Result<(), Finding> {
        let view = run.view();
        for deviation in
            self.bounds.kinds.iter().flat_map(|kind| kind.actions::<P>(&view, &run.setup))
        {
            let mut fork = run.clone();
            fork.apply(deviation, self.counts)?;
            self.follow(fork, schedule, deviations, self.bounds.window)?;
        }
        Ok(())
    }
}
