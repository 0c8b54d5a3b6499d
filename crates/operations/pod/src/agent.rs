//! The rounds of a pod: reads the size, polls the pods, observes the server, and executes the
//! decision.

use crate::args::SetArgs;
use crate::poller::Poller;
use crate::sizes;
use crate::volume::PodDir;
use reconciler::{Action, Change, Pod, PodNames, Poll, Probe, Report, SIZE_MAX, Sizes};
use runtime::management::ServerHandle;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};

/// Interval between rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The same during `QUICK_PERIOD` after the start or a change, when more steps usually follow.
const QUICK_ROUND_INTERVAL: Duration = Duration::from_millis(200);
const QUICK_PERIOD: Duration = Duration::from_secs(10);

pub(crate) struct Agent {
    pub(crate) args: SetArgs,
    pub(crate) names: PodNames,
    pub(crate) dir: PodDir,
    pub(crate) pod: Pod,
    pub(crate) sizes: Sizes,
    pub(crate) poller: Poller,
    pub(crate) started: Instant,
    pub(crate) server: ServerHandle,
    pub(crate) report: watch::Sender<Report>,
    /// Carries the actions that the main thread executes before the server runs.
    pub(crate) main_thread: mpsc::UnboundedSender<Action>,
}

impl Agent {
    /// Returns when the process must restart.
    pub(crate) async fn run(mut self) {
        let mut is_started = false;
        let mut last_action = Instant::now();
        let [mut size_log, mut state_log, mut change_log, mut marks_log] =
            <[ChangeLog; 4]>::default();
        loop {
            match sizes::read(&self.args) {
                Ok(sizes) => {
                    size_log.info(format!("the desired size is {}", sizes.desired));
                    self.sizes = sizes;
                }
                Err(error) => size_log
                    .warn(format!("{error:#}; the desired size stays {}", self.sizes.desired)),
            }
            let needs_poll = self.pod.needs_poll();
            let poll = if needs_poll { self.poll(is_started).await } else { Poll::default() };
            let server = if is_started { self.server.observe(needs_poll).await } else { None };
            let failures = self.failures(&poll);
            let action = self.pod.step(self.started.elapsed(), self.sizes, poll, server);
            // A full disk must not keep a member with data from starting, so an error is only
            // logged.
            if let Err(error) = self.dir.set_marks(self.pod.marks()) {
                marks_log.warn(format!("{error:#}"));
            }
            publish(&self.pod, &self.server, &self.report);
            match self.pod.wait().zip(self.pod.problem()) {
                Some((wait, problem)) if wait.needs_operator() => {
                    state_log.warn(format!("not ready: {problem}"))
                }
                Some((_, problem)) => state_log.info(format!("not ready: {problem}{failures}")),
                None => state_log.info("this pod is ready".to_owned()),
            }
            match action {
                Some(Action::Restart) => {
                    return warn!(
                        "stopping the server: other pods have replaced this volume's history"
                    );
                }
                Some(Action::Change { change, version }) => {
                    let description = self.describe(&change);
                    match self.server.change(change, version).await {
                        Ok(()) => {
                            change_log.info(format!("membership change: {description}"));
                            last_action = Instant::now();
                        }
                        Err(reason) => {
                            let failure = format!("cannot {description} yet: {reason}");
                            self.pod.on_change_failed(format!("the leader {failure}"));
                            change_log.info(failure);
                        }
                    }
                }
                Some(action) => {
                    is_started = true;
                    last_action = Instant::now();
                    let _ = self.main_thread.send(action);
                }
                None => {}
            }
            if self.dir.is_recovery_requested() {
                return warn!("restarting for `quorate pod recover`");
            }
            sleep(if last_action.elapsed() < QUICK_PERIOD {
                QUICK_ROUND_INTERVAL
            } else {
                ROUND_INTERVAL
            })
            .await;
        }
    }

    /// Keeps the readiness current meanwhile.
    async fn poll(&mut self, is_started: bool) -> Poll {
        let own = self.pod.report();
        let observe = async {
            loop {
                sleep(QUICK_ROUND_INTERVAL).await;
                if is_started {
                    let server = self.server.observe(false).await;
                    self.pod.observe(self.started.elapsed(), server);
                    publish(&self.pod, &self.server, &self.report);
                }
            }
        };
        tokio::select! {
            poll = self.poller.poll(Some(&own)) => poll,
            never = observe => never,
        }
    }

    fn failures(&self, poll: &Poll) -> String {
        let failure = |ordinal| match poll.probe(ordinal) {
            Probe::Unreachable(reason) => Some(format!("; {}: {reason}", self.names.pod(ordinal))),
            _ => None,
        };
        (0..SIZE_MAX).filter_map(failure).collect()
    }

    fn describe(&self, change: &Change) -> String {
        match change {
            Change::Add { host, .. } => format!("add {host}"),
            Change::Leave { .. } => "hand over leadership and leave".to_owned(),
            Change::Remove { id } => {
                let members = self.pod.report().server.unwrap_or_default().members;
                let member = members.into_iter().find(|member| member.id == *id);
                let reason = if member.as_ref().is_some_and(|member| member.is_voter) {
                    "its volume is empty"
                } else {
                    "it has not caught up"
                };
                let host = member.map(|member| member.host).unwrap_or_default();
                let is_surplus =
                    self.names.ordinal(&host).is_some_and(|ordinal| ordinal >= self.sizes.desired);
                format!(
                    "remove {host} ({})",
                    if is_surplus { "beyond the desired size" } else { reason }
                )
            }
        }
    }
}

fn publish(pod: &Pod, server: &ServerHandle, report: &watch::Sender<Report>) {
    server.admit_clients(pod.admits_clients() && !pod.dismisses_clients());
    report.send_replace(pod.report());
}

/// Logs a line only if it differs from the previous one.
#[derive(Default)]
struct ChangeLog(String);

impl ChangeLog {
    fn info(&mut self, line: String) {
        if self.is_new(line) {
            info!("{}", self.0);
        }
    }

    fn warn(&mut self, line: String) {
        if self.is_new(line) {
            warn!("{}", self.0);
        }
    }

    fn is_new(&mut self, line: String) -> bool {
        let line = storage::escape_controls(&line, &[]).to_string();
        std::mem::replace(&mut self.0, line) != self.0
    }
}
