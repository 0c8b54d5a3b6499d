//! `quorate why`: merges the members' journals to report the current leader, when it was elected,
//! and why the previous leader lost leadership. It names a cause only if the journals show it, and
//! otherwise says what they cannot tell.
//!
//! It distinguishes crashes, reboots, pauses, shutdowns, transfers, removals, stalled or full
//! disks, a stalled state machine, firewalls, partitions, one-way packet loss, quorum loss and an
//! election timeout that is too short. It also reports clock jumps. An outage counts from the last
//! evidence that the old leader had a quorum.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod cause;
mod certificates;
mod clocks;
mod direction;
mod disks;
mod entry;
mod faults;
mod interruption;
mod journals;
mod json;
mod leader_period;
mod running;
mod sources;
#[cfg(test)]
mod tests;

use anyhow::{Result, bail};
use cause::LeadershipLossCause;
use entry::Entry;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use journals::Journals;
use leader_period::{LeaderEvidence, LeaderPeriod};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::process::ExitCode;

/// Default cluster directories of `quorate dev`.
const DEV_DIRS: [&str; 2] = ["quorate-dev", "quorate-dev-zookeeper"];
/// Maximum number of journal lines in a timeline.
const LINES_MAX: usize = 40;
/// Time after a leader change that its timeline still covers.
const TIMELINE_MARGIN: SignedDuration = SignedDuration::from_millis(500);
/// Time after an election in which the loss of the previous leader, such as its exit after a
/// transfer, is no separate fault.
const AFTERMATH: SignedDuration = SignedDuration::from_secs(2);
/// Minimum duration of a pause that is reported beside another fault.
const PAUSE_MIN: SignedDuration = SignedDuration::from_secs(1);
const NO_LATER_FAULT: &str = "No later fault was recorded. The journals cannot tell whether the network has since been \
     slow, lossy or briefly down.\n";

/// Prints the report.
pub fn run(options: &args::WhyArgs) -> ExitCode {
    match build_report(options) {
        Ok(report) => {
            // Ignore write errors: the reader may close the pipe early.
            let _ = cli::text::write_stdout(report.as_bytes());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("quorate why: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn build_report(options: &args::WhyArgs) -> Result<String> {
    if options.user.is_given() {
        eprintln!(
            "quorate why: --user and --password are not needed: members serve their journals \
             without a login"
        );
    }
    let sources::Sources { clusters, missing } =
        sources::read(&locations(options)?, &options.tls, options.timeout)?;
    for source in &missing {
        eprintln!("quorate why: warning: {}", source.error);
    }
    if options.output.is_json_for_etcd() {
        return json::report(&clusters, &missing, options.all);
    }

    let several = clusters.len() > 1;
    let mut output = String::new();
    for (name, journals) in &clusters {
        if let Some(name) = name {
            output += &format!("{}== {name} ==\n\n", if output.is_empty() { "" } else { "\n" });
        }
        match cluster_report(journals, options.all) {
            Ok(section) => output += &section,
            Err(error) if several => output += &format!("{error:#}\n"),
            Err(error) => return Err(error),
        }
    }
    if !missing.is_empty() {
        let locations =
            Vec::from_iter(missing.iter().map(|source| source.location.as_str())).join(", ");
        output += &format!(
            "\nThis report lacks journals from {locations}. For a member that is down, add its \
             data directory.\n"
        );
    }
    Ok(output)
}

/// Returns the places and endpoints on the command line, else those of the environment, else the
/// `quorate dev` directories.
fn locations(options: &args::WhyArgs) -> Result<Vec<PathBuf>> {
    let mut endpoints = options.endpoints.clone();
    if endpoints.is_empty() && options.places.is_empty() {
        endpoints = std::env::var("ETCDCTL_ENDPOINTS")
            .unwrap_or_default()
            .split(',')
            .map(str::to_owned)
            .collect();
    }
    endpoints.retain(|endpoint| !endpoint.is_empty());
    let mut locations = options.places.clone();
    locations.extend(
        etcd_client::Endpoint::parse_all(&endpoints, &options.tls)?.into_iter().map(endpoint_url),
    );
    if locations.is_empty() { dev_dirs() } else { Ok(locations) }
}

/// Builds the report for one cluster.
fn cluster_report(journals: &Journals, all: bool) -> Result<String> {
    let periods = leader_period::all(journals);
    let Some(last) = periods.last() else {
        let members: Vec<&str> = journals.members().collect();
        let error = format!("no elected leader found in the journals of {}", members.join(", "));
        let Some(failures) = certificates::describe_failures(journals) else { bail!(error) };
        return Ok(format!("{failures}\n{error}\n"));
    };
    // The last leader may have failed without a successor.
    let end = LeadershipLossCause::diagnose(journals, last, None);
    let mut sections: Vec<String> =
        journals.warnings.iter().map(|warning| format!("{warning}\n")).collect();
    sections.extend(disks::describe_full(journals));
    sections.extend(certificates::describe_failures(journals));
    if all {
        sections.extend(
            (0..periods.len()).map(|index| describe_change(journals, &periods, index, "").0),
        );
    }
    let mut faults = faults::during(journals, last, Timestamp::MAX);
    if let [.., previous, _] = &periods[..] {
        faults.retain(|fault| {
            fault.since() > last.at + AFTERMATH
                || fault.followers() != [previous.leader.as_str()].into()
        });
    }
    let latest = faults.last().zip(faults::describe_latest(&faults)).map(|(fault, description)| {
        if fault.is_pause_of_leader() {
            return (fault, description);
        }
        let pause = pause_note(journals, last, fault.since()..=Timestamp::MAX);
        (fault, description + &pause.unwrap_or_default())
    });
    match (end, latest) {
        (Some(end), _) => sections.push(describe_no_leader(journals, last, &end)),
        (None, Some((_, description))) if all => {
            sections.last_mut().expect("one section per period").push_str(&description)
        }
        (None, None) if all => {}
        // An operator who investigates this fault must not take the earlier leader change for its
        // explanation.
        (None, Some((fault, description))) => {
            let until = fault
                .restored_at()
                .map_or(Timestamp::MAX, |restored_at| restored_at + TIMELINE_MARGIN);
            sections.push(description + NO_LATER_FAULT + &timeline(journals, fault.since(), until));
            let (change, timeline) = describe_change(journals, &periods, periods.len() - 1, "");
            sections.push(format!(
                "What happened at the last election, before this fault:\n{change}{timeline}"
            ));
        }
        (None, None) => {
            let (change, timeline) =
                describe_change(journals, &periods, periods.len() - 1, NO_LATER_FAULT);
            sections.push(change + &timeline);
        }
    }
    Ok(sections.join("\n"))
}

fn endpoint_url(endpoint: etcd_client::Endpoint) -> PathBuf {
    let address =
        endpoint.url.split_once("://").map_or(endpoint.url.as_str(), |(_, address)| address);
    format!("{}://{address}", if endpoint.tls.is_some() { "https" } else { "http" }).into()
}

fn dev_dirs() -> Result<Vec<PathBuf>> {
    let found: Vec<PathBuf> =
        DEV_DIRS.into_iter().map(PathBuf::from).filter(|dir| dir.is_dir()).collect();
    if found.is_empty() {
        bail!(
            "no `quorate dev` directory found; specify the members' data directories, journal \
             files or URLs"
        );
    }
    Ok(found)
}

/// Explains the leader change that started `periods[index]`. Returns the explanation, which
/// includes `note`, and the timeline.
fn describe_change(
    journals: &Journals,
    periods: &[LeaderPeriod],
    index: usize,
    note: &str,
) -> (String, String) {
    let period = &periods[index];
    let next = periods.get(index + 1);
    let leader_summary = leader_summary(journals, period, next);
    let clock_notes = clock_jump_notes(journals, period, next);
    let Some(previous) = index.checked_sub(1).map(|index| &periods[index]) else {
        let no_predecessor = "No earlier leader found: the cluster is new, or the journals do not go back far \
             enough.";
        return (format!("{leader_summary}\n{no_predecessor}\n{note}{clock_notes}"), String::new());
    };
    // Put the cause on the first line, where an operator looks first.
    let cause = LeadershipLossCause::diagnose(journals, previous, Some(period));
    let mut report = cause.as_ref().map(cause_line).unwrap_or_default();
    let reelected = if previous.leader == period.leader { " (re-elected)" } else { "" };
    report += &format!("{leader_summary} Previous leader: {}{reelected}.\n", previous.leader);
    let Some(cause) = cause else { return (report, String::new()) };
    report += &(outage_line(journals, previous, period, &cause)
        + note
        + &loss_notes(journals, previous, &cause, period.at)
        + &clock_notes);
    // The probes, and a partitioned leader's own entries, follow a fast election.
    let until = (period.at + TIMELINE_MARGIN).max(cause.onset + interruption::PROBE_DELAY_MAX);
    (report, timeline(journals, cause.outage_start.unwrap_or(cause.onset), until))
}

fn outage_line(
    journals: &Journals,
    previous: &LeaderPeriod,
    period: &LeaderPeriod,
    cause: &LeadershipLossCause,
) -> String {
    let old = &previous.leader;
    let new = &period.leader;
    let unknown = |event: String| {
        format!(
            "Unknown: how long writes were unavailable. The journals do not record when {event}.\n"
        )
    };
    let Some(from) = cause.outage_start else { return unknown(format!("{old} last had a quorum")) };
    // A member that took no part in the election may have learned of it much later.
    let saw_election = journals.between(from, period.at).any(|entry| match &entry.event {
        Event::Leading { term, .. } | Event::VoteGranted { term, pre_vote: false, .. } => {
            *term == period.term && (entry.member != *old || old == new)
        }
        Event::ElectionEnded { leader, .. } => leader == new && entry.member != *old,
        _ => false,
    });
    // Followers may receive from a leader that has already lost its quorum.
    let bound = match (journals.has(old), saw_election) {
        _ if period.at <= from => return String::new(),
        (true, true) => "",
        (true, false) => "at most ",
        (false, true) => "at least ",
        (false, false) => return unknown(format!("{new} was elected")),
    };
    format!(
        "Writes were unavailable for {bound}{}, until {new} became leader.\n",
        format_duration(period.at.duration_since(from))
    )
}

fn leader_summary(
    journals: &Journals,
    period: &LeaderPeriod,
    next: Option<&LeaderPeriod>,
) -> String {
    let unit = if period.is_zookeeper { "epoch" } else { "term" };
    let leader = &period.leader;
    let term = format!("{unit} {}", period.term);
    let since = format_time(period.at);
    let mut output = match next {
        None => format!("{leader} has been leader since {since} ({term})."),
        Some(_) => format!("{leader} became leader at {since} ({term})."),
    };
    if period.evidence != LeaderEvidence::Leader {
        output += " This is inferred from other members; its journal was not provided.";
    }
    // Every majority includes a member that voted for the latest leader.
    if let (None, Some(voters)) = (next, journals.voters(Timestamp::MAX))
        && journals.members().count() <= (voters - 1) / 2
    {
        output += &format!(
            " A newer leader may exist; ruling that out requires the journals of {} of the \
             {voters} members.",
            voters.div_ceil(2)
        );
    }
    output
}

/// Explains why the cluster has no leader.
fn describe_no_leader(
    journals: &Journals,
    last: &LeaderPeriod,
    cause: &LeadershipLossCause,
) -> String {
    let from = cause.outage_start.unwrap_or(cause.onset);
    let until = format!(
        "The journals end without a leader. {} was leader until {}.\n",
        last.leader,
        format_time(from)
    );
    cause_line(cause)
        + &until
        + &loss_notes(journals, last, cause, Timestamp::MAX)
        + &timeline(journals, from, Timestamp::MAX)
}

fn cause_line(cause: &LeadershipLossCause) -> String {
    format!("Why: {}.\n", cause.description.trim_end_matches('.'))
}

/// Formats the notes on a leadership loss: startup failures, pauses, advice and missing journals.
fn loss_notes(
    journals: &Journals,
    previous: &LeaderPeriod,
    cause: &LeadershipLossCause,
    until: Timestamp,
) -> String {
    let mut report = String::new();
    let mut leader_entries = journals
        .between(previous.at, Timestamp::MAX)
        .rev()
        .filter(|entry| entry.member == previous.leader);
    if let Some(Entry { at, event: Event::StartFailed { error }, .. }) = leader_entries.next() {
        report += &format!(
            "Also: {} has been failing to start since {}: {error}.\n",
            previous.leader,
            format_time(*at)
        );
    }
    if !cause.is_pause {
        report +=
            &pause_note(journals, previous, cause.outage_start.unwrap_or(cause.onset)..=until)
                .unwrap_or_default();
    }
    if let Some(advice) = &cause.advice {
        report += &format!("What to do: {advice}.\n");
    }
    if !journals.has(&previous.leader) {
        report +=
            &format!("Unknown: events on {}, whose journal was not provided.\n", previous.leader);
    }
    report
}

/// Reports the leader's longest pause that overlaps with another fault, which lasted for `fault`.
fn pause_note(
    journals: &Journals,
    period: &LeaderPeriod,
    fault: RangeInclusive<Timestamp>,
) -> Option<String> {
    let entries = journals
        .between(*fault.start(), Timestamp::MAX)
        .filter(|entry| entry.member == period.leader);
    let pauses = entries.filter_map(|entry| Some((entry.pause()?, entry.at - entry.pause()?)));
    let (length, start) =
        pauses.filter(|(length, start)| *length >= PAUSE_MIN && start <= fault.end()).max()?;
    Some(format!(
        "Also: {} was paused for {} from {}.\n",
        period.leader,
        format_duration(length),
        format_time(start)
    ))
}

/// Reports clock jumps during this leader period. Operators may suspect them, but they cannot cause
/// a leader change.
fn clock_jump_notes(
    journals: &Journals,
    period: &LeaderPeriod,
    next: Option<&LeaderPeriod>,
) -> String {
    let until = next.map_or(Timestamp::MAX, |next| next.at);
    let output = journals.between(period.at, until).filter_map(|entry| {
        let jump = entry.clock_jump()?;
        let direction = if jump.is_positive() { "forward" } else { "back" };
        let seconds = jump.abs().as_secs_f64();
        let member = &entry.member;
        let at = format_time(entry.at);
        Some(format!(
            "Also: the clock jumped {direction} by {seconds:.3} s on {member} at {at}. Elections \
             and leases do not use the wall clock.\n"
        ))
    });
    output.collect()
}

/// Formats the journal entries between `from` and `to`, omitting the middle if there are too many.
fn timeline(journals: &Journals, from: Timestamp, to: Timestamp) -> String {
    let mut entries: Vec<(&Entry, u32)> = Vec::new();
    for entry in journals.between(from, to) {
        let same = |(known, _): &&mut (&Entry, u32)| {
            (&known.member, &known.text) == (&entry.member, &entry.text)
        };
        match entries.iter_mut().find(same) {
            Some((_, times)) => *times += 1,
            None => entries.push((entry, 1)),
        }
    }
    let mut day = String::new();
    let line = |(entry, times): &(&Entry, u32)| {
        // Separate the server id from the text, which may also start with a number.
        let colon = if entry.is_zookeeper { ":" } else { "" };
        let today = entry.at.strftime("%Y-%m-%d").to_string();
        let date_heading = if today == day { String::new() } else { format!("  {today}, UTC\n") };
        day = today;
        let repeat_suffix = if *times > 1 { format!(" ({times} times)") } else { String::new() };
        format!(
            "{date_heading}  {}  {}{colon} {}{repeat_suffix}\n",
            entry.at.strftime("%H:%M:%S%.3f"),
            entry.member,
            entry.text
        )
    };
    let mut report = "What the members logged:\n".to_owned();
    let timeline: Vec<String> = entries.iter().map(line).collect();
    if timeline.len() <= LINES_MAX {
        return report + &timeline.concat();
    }
    let half = LINES_MAX / 2;
    report += &timeline[..half].concat();
    report += &format!("  … {} more lines …\n", timeline.len() - 2 * half);
    report + &timeline[timeline.len() - half..].concat()
}

/// Formats a timestamp to the second. The timeline shows milliseconds.
fn format_time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Formats names as "a, b and c".
fn format_list(mut names: BTreeSet<&str>) -> String {
    let last = names.pop_last().unwrap_or_default();
    if names.is_empty() {
        last.to_owned()
    } else {
        format!("{} and {last}", Vec::from_iter(names).join(", "))
    }
}

fn format_duration(elapsed: SignedDuration) -> String {
    match elapsed.as_millis() {
        millis @ ..1_000 => format!("{} ms", millis.max(0)),
        millis => format!("{}.{} s", millis / 1_000, millis / 100 % 10),
    }
}

/// Formats a duration in seconds with one decimal, whatever its magnitude.
fn format_seconds(elapsed: SignedDuration) -> String {
    format!("{}.{} s", elapsed.as_secs(), elapsed.subsec_millis() / 100)
}
