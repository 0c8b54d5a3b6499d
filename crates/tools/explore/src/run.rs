//! A cluster with the commands that led to its state.

use crate::action::Action;
use crate::finding::{Failure, Finding};
use crate::setup::{Explored, Setup};
use checker::Standing;
use consensus::NodeId;
use script::{ClusterView, Command, Runner};
use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::rc::Rc;
use std::time::Duration;

/// A clone is an independent fork.
#[derive(Clone)]
pub(crate) struct Run<P: Explored> {
    runner: Runner<P>,
    pub(crate) setup: Rc<Setup>,
    pub(crate) actions: Vec<Action>,
}

/// The work of a search.
#[derive(Default)]
pub(crate) struct Counts {
    pub(crate) clusters: u64,
    pub(crate) runs: u64,
    /// States after an action. An action may consist of many protocol steps.
    pub(crate) states: u64,
    pub(crate) recoveries: u64,
}

impl<P: Explored> Run<P> {
    pub(crate) fn start(setup: Setup) -> Result<Run<P>, Finding> {
        let mut run =
            Run { runner: runner_for(&setup.commands), setup: Rc::new(setup), actions: Vec::new() };
        let outcome =
            run.setup.commands.iter().try_for_each(|command| execute(&mut run.runner, command));
        outcome.map_err(|failure| run.finding(None, failure))?;

        run.runner.mute();
        Ok(run)
    }

    pub(crate) fn view(&self) -> ClusterView {
        self.runner.view()
    }

    pub(crate) fn apply(&mut self, action: Action, counts: &mut Counts) -> Result<(), Finding> {
        counts.states += 1;
        self.actions.push(action);
        execute(&mut self.runner, &action.to_string())
            .map_err(|failure| self.finding(None, failure))
    }

    /// Checks on a fork that `set` recovers while the other members have the fault `others`.
    pub(crate) fn check_recovery(
        &self,
        set: &[NodeId],
        others: &str,
        counts: &mut Counts,
    ) -> Result<(), Finding> {
        counts.recoveries += 1;
        let ids: Vec<String> = set.iter().map(NodeId::to_string).collect();
        let command = format!("recover {} others={others}", ids.join(" "));
        execute(&mut self.runner.clone(), &command)
            .map_err(|failure| self.finding(Some(command), failure))
    }

    fn finding(&self, last: Option<String>, failure: Failure) -> Finding {
        let actions = self.actions.iter().map(Action::to_string);
        Finding {
            commands: self.setup.commands.iter().cloned().chain(actions).chain(last).collect(),
            failure,
        }
    }
}

/// A runner for these commands. It is muted, which is faster, unless one of them needs the output.
pub(crate) fn runner_for<P: Explored>(commands: &[String]) -> Runner<P> {
    if commands.iter().any(|command| command.starts_with("expire")) {
        Runner::default()
    } else {
        Runner::muted()
    }
}

/// The sets of members that must recover, each with whether it is minimal.
pub(crate) fn recovering_sets(view: &ClusterView) -> Vec<(Vec<NodeId>, bool)> {
    let members = |bits: u32| {
        (0..)
            .zip(&view.members)
            .filter(move |(bit, _)| bits >> bit & 1 == 1)
            .map(|(_, member)| member)
    };
    let must_recover = |&bits: &u32| {
        checker::must_recover(&members(bits).map(|it| &it.standing).collect::<Vec<&Standing>>())
    };
    let sets: Vec<u32> = (1..1 << view.members.len()).filter(must_recover).collect();

    let is_minimal = |bits: u32| sets.iter().all(|&other| other == bits || other & bits != other);
    sets.iter()
        .map(|&bits| (members(bits).map(|member| member.id).collect(), is_minimal(bits)))
        .collect()
}

pub(crate) fn minimal_sets(view: &ClusterView) -> impl Iterator<Item = Vec<NodeId>> + use<> {
    recovering_sets(view).into_iter().filter_map(|(set, is_minimal)| is_minimal.then_some(set))
}

thread_local! {
    static LAST_PANIC: Cell<Option<Failure>> = const { Cell::new(None) };
    static IS_IN_COMMAND: Cell<bool> = const { Cell::new(false) };
}

/// Makes a panic within a command its failure, instead of printing it.
pub(crate) fn capture_panics() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        if IS_IN_COMMAND.get() {
            let location = info.location().map(ToString::to_string).unwrap_or_default();
            LAST_PANIC
                .set(Some(Failure::Panic { location, text: info.to_string().replace('\n', " ") }));
        } else {
            print(info);
        }
    }));
}

/// Runs one line of a script.
pub(crate) fn execute<P: Explored>(runner: &mut Runner<P>, line: &str) -> Result<(), Failure> {
    let command = Command::parse(line).map_err(|error| Failure::of(error.into()))?;

    IS_IN_COMMAND.set(true);
    let outcome = panic::catch_unwind(AssertUnwindSafe(|| runner.execute(&command)));
    IS_IN_COMMAND.set(false);
    match outcome {
        Ok(outcome) => outcome.map_err(Failure::of),
        Err(panic) => Err(LAST_PANIC.take().unwrap_or_else(|| panic::resume_unwind(panic))),
    }
}

impl Counts {
    pub(crate) fn describe(&self, elapsed: Duration) -> String {
        let Counts { clusters, runs, states, recoveries } = *self;
        let seconds = elapsed.as_secs_f64();
        format!(
            "{clusters} clusters, {runs} runs, {states} states and {recoveries} liveness checks in \
             {seconds:.1} s ({:.0} states and {:.0} checks per second)",
            states as f64 / seconds,
            recoveries as f64 / seconds
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use script::Raft;

    /// The forks share the flag that tells the replica whether the call has ended.
    #[test]
    fn canceling_a_call_does_not_affect_a_fork() {
        let mut canceled = Runner::<Raft>::muted();
        for command in ["cluster 3 replica=on", "propose 2 x"] {
            execute(&mut canceled, command).unwrap();
        }
        let mut fork = canceled.clone();

        for command in ["cancel 2", "run 3s"] {
            execute(&mut canceled, command).unwrap();
        }
        execute(&mut fork, "run 3s").unwrap();

        let applied = |runner: &Runner<Raft>| runner.view().members[1].applied.index;
        assert_eq!((applied(&canceled), applied(&fork)), (1, 2));
    }

    #[test]
    fn minimal_sets_are_the_bare_majorities() {
        let mut runner = Runner::<Raft>::muted();
        execute(&mut runner, "cluster 3 replica=on").unwrap();

        let set = |ids: &[u64], is_minimal| (ids.iter().copied().map(NodeId).collect(), is_minimal);
        let expected =
            [set(&[1, 2], true), set(&[1, 3], true), set(&[2, 3], true), set(&[1, 2, 3], false)];
        assert_eq!(recovering_sets(&runner.view()), expected);
    }
}
