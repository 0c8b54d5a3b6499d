//! `quorate pod status`, `wait` and `recover`.

use crate::args::SetArgs;
use crate::poller::Poller;
use crate::sizes;
use crate::volume::PodDir;
use anyhow::{Context, Result, anyhow, bail};
use reconciler::{
    Lineage, PodNames, Poll, Probe, SIZE_MAX, Sizes, Volume, check_recovery, check_scale_down,
};
use runtime::clock::random_u64;
use std::path::Path;
use std::process::ExitCode;
use std::thread::sleep;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout for the pod's process to complete a recovery.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) fn status(args: &SetArgs) -> Result<ExitCode> {
    let pods = Pods::new(args)?;
    let poll = pods.poll();
    pods.print(&poll);
    let is_ready = (0..pods.sizes.desired)
        .all(|ordinal| poll.report(ordinal).is_some_and(|report| report.problem.is_none()));
    let ready = (0..SIZE_MAX)
        .filter_map(|ordinal| poll.report(ordinal))
        .filter(|report| report.problem.is_none());
    let lineages: Vec<Lineage> = ready
        .filter_map(
            |report| if let Volume::Data(lineage) = report.volume { Some(lineage) } else { None },
        )
        .collect();
    // A report can lag a change of leader by one round.
    let has_two_leaders = ready_leaders(&poll) > 1 && {
        sleep(3 * POLL_INTERVAL);
        ready_leaders(&pods.poll()) > 1
    };
    if lineages.iter().any(|lineage| !lineage.is_compatible(lineages[0])) {
        bail!(
            "the ready pods form more than one cluster; stop the clients, and delete the volume \
             claims and pods of all but one"
        );
    }
    if has_two_leaders {
        bail!(
            "two ready pods report that they lead, so they may form more than one cluster; compare \
             their members"
        );
    }
    Ok(ExitCode::from(u8::from(!is_ready)))
}

fn ready_leaders(poll: &Poll) -> usize {
    let ready = (0..SIZE_MAX)
        .filter_map(|ordinal| poll.report(ordinal))
        .filter(|report| report.problem.is_none());
    ready.filter(|report| report.server.as_ref().is_some_and(|server| server.is_leader)).count()
}

pub(crate) fn wait(args: &SetArgs, timeout: Duration) -> Result<ExitCode> {
    let pods = Pods::new(args)?;
    let started = Instant::now();
    let mut last_reason = String::new();
    loop {
        let poll = pods.poll();
        let Err(reason) = check_scale_down(&pods.names, pods.sizes, &poll) else {
            println!("No member has an ordinal of {} or more.", pods.sizes.desired);
            return Ok(ExitCode::SUCCESS);
        };
        if started.elapsed() >= timeout {
            pods.print(&poll);
            bail!(
                "the scale-down did not complete: {reason}. Repair the pods above and retry, or \
                 restore the old size with `helm rollback`; until then the cluster keeps trying"
            );
        }
        let reason = reason.to_string();
        if last_reason != reason {
            println!("Waiting: {reason}");
            last_reason = reason;
        }
        sleep(POLL_INTERVAL);
    }
}

pub(crate) fn recover(
    args: &SetArgs,
    dir: &Path,
    lost: &[String],
    is_confirmed: bool,
) -> Result<ExitCode> {
    let pods = Pods::new(args)?;
    let mut earlier = pods.poll();
    let mut poll = pods.poll();
    pods.print(&poll);
    for name in lost {
        let ordinal = pods.names.ordinal(name.trim()).with_context(|| {
            format!("invalid --lost {name:?}: expected a pod, such as {}", pods.names.pod(0))
        })?;
        [&mut earlier, &mut poll]
            .into_iter()
            .for_each(|poll| poll.assume_lost(&pods.names, ordinal));
    }
    let checked = check_recovery(&pods.names, pods.ordinal, pods.sizes, [&earlier, &poll]);
    let parent = checked
        .map_err(|rejection| anyhow!("cannot recover: {}", rejection.describe(&pods.names)))?;
    let name = pods.names.pod(pods.ordinal);
    let dir = PodDir::create(dir)?;
    if dir.lineage()? != parent {
        bail!("--dir is not the directory of {name}; run the command in that pod");
    }
    println!(
        "\n{name} becomes the only member, and the other pods join it. Writes that it had not \
         received are lost."
    );
    if !is_confirmed {
        println!(
            "Make sure that no lost member still runs on an unreachable node. Then repeat the \
             command with --yes."
        );
        return Ok(ExitCode::SUCCESS);
    }
    let lineage = parent.recovered_as(random_u64());
    let started = Instant::now();
    dir.request_recovery(lineage)?;
    while started.elapsed() < RECOVERY_TIMEOUT {
        if let Some(reason) = dir.recovery_failure() {
            bail!("cannot recover: {reason}");
        }
        let poll = pods.poll();
        if poll.report(pods.ordinal).is_some_and(|report| {
            report.volume == Volume::Data(lineage) && report.problem.is_none()
        }) {
            println!("{name} serves clients again. `quorate pod status` shows the others joining.");
            return Ok(ExitCode::SUCCESS);
        }
        sleep(POLL_INTERVAL);
    }
    Err(anyhow!("{name} does not serve clients yet; see its log"))
}

struct Pods {
    names: PodNames,
    ordinal: u8,
    sizes: Sizes,
    poller: Poller,
    runtime: Option<Runtime>,
}

impl Pods {
    fn new(args: &SetArgs) -> Result<Pods> {
        let (names, ordinal) = args.names()?;
        let sizes = sizes::read(args)?;
        Ok(Pods {
            names,
            ordinal,
            sizes,
            poller: Poller::new(args)?,
            runtime: Some(crate::run::runtime()?),
        })
    }

    fn poll(&self) -> Poll {
        self.runtime
            .as_ref()
            .expect("the runtime exists until the drop")
            .block_on(self.poller.poll(None))
    }

    fn print(&self, poll: &Poll) {
        for ordinal in 0..SIZE_MAX {
            let state = match poll.probe(ordinal) {
                Probe::Absent if ordinal >= self.sizes.desired => continue,
                Probe::Absent => "no response: its DNS name does not exist".to_owned(),
                Probe::Unreachable(reason) => format!("no response: {reason}"),
                Probe::Responded(report) => match (&report.problem, &report.server) {
                    (Some(problem), _) => format!("not ready: {problem}"),
                    (None, Some(server)) if server.is_leader => {
                        format!("ready, leader of {} voters", server.voters().count())
                    }
                    (None, _) => "ready".to_owned(),
                },
            };
            println!("{}  {}", self.names.pod(ordinal), storage::escape_controls(&state, &[]));
        }
    }
}

impl Drop for Pods {
    /// Does not wait for abandoned DNS lookups.
    fn drop(&mut self) {
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
