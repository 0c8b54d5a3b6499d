//! `quorate why`: merges the members' journals to report the current leader, when it was elected, and why the previous leader
//! lost leadership.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod cause;
mod clocks;
mod entry;
mod journals;
mod leader_period;
mod places;
mod running;
#[cfg(test)]
mod tests;

use cause::LeadershipLossCause;
use entry::Entry;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use journals::Journals;
use leader_period::{LeaderPeriod, LeadershipWitnessRole};
use std::path::PathBuf;
use std::process::ExitCode;

/// Default cluster directories of `quorate dev`.
const DEV: [&str; 2] = ["quorate-dev", "quorate-dev-zookeeper"];
/// Maximum number of journal lines in a timeline.
const LINES_MAX: usize = 40;
/// Time after a leader change that its timeline still covers.
const AFTER: SignedDuration = SignedDuration::from_millis(500);

/// Prints the report.
pub fn run(options: &args::WhyArgs) -> ExitCode {
    match tell(options) {
        Ok(story) => {
            // Ignore write errors: the reader may close the pipe early.
            let _ = cli::text::write_stdout(story.as_bytes());
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("quorate why: {why}");
            ExitCode::FAILURE
        }
    }
}

fn tell(options: &args::WhyArgs) -> Result<String, String> {
    let given = if options.places.is_empty() { dev_folders()? } else { options.places.clone() };
    let clusters = places::read(&given, &options.tls)?;
    let several = clusters.len() > 1;
    let mut told = String::new();
    for (name, journals) in &clusters {
        if let Some(name) = name {
            told += &format!("{}== {name} ==\n\n", if told.is_empty() { "" } else { "\n" });
        }
        match story(journals, options.all) {
            Ok(story) => told += &story,
            Err(why) if several => told += &format!("{why}\n"),
            Err(why) => return Err(why),
        }
    }
    Ok(told)
}

/// Builds the report for one cluster.
fn story(journals: &Journals, all: bool) -> Result<String, String> {
    let reigns = leader_period::all(journals);
    let Some(last) = reigns.last() else {
        let members: Vec<&str> = journals.members().collect();
        return Err(format!("no elected leader found in the journals of {}", members.join(", ")));
    };
    // The last leader may have failed without a successor.
    let end = LeadershipLossCause::of(journals, last, None);
    let mut stories: Vec<String> = journals.remarks.iter().map(|remark| format!("{remark}\n")).collect();
    if all || end.is_none() {
        let begin = if all { 0 } else { reigns.len() - 1 };
        stories.extend((begin..reigns.len()).map(|place| told(journals, &reigns, place, all)));
    }
    stories.extend(end.map(|end| nobody(journals, last, &end)));
    Ok(stories.join("\n"))
}

fn dev_folders() -> Result<Vec<PathBuf>, String> {
    let found: Vec<PathBuf> = DEV.into_iter().map(PathBuf::from).filter(|folder| folder.is_dir()).collect();
    if found.is_empty() {
        return Err(
            "no `quorate dev` directory found; specify the members' data directories, journal files or URLs"
                .to_owned(),
        );
    }
    Ok(found)
}

/// Explains the leader change that started `periods[index]`.
fn told(journals: &Journals, reigns: &[LeaderPeriod], place: usize, is_short: bool) -> String {
    let reign = &reigns[place];
    let next = reigns.get(place + 1);
    let leads = leads(journals, reign, next);
    let also = clocks_set(journals, reign, next);
    let Some(before) = place.checked_sub(1).map(|place| &reigns[place]) else {
        let new = "No earlier leader found: the cluster is new, or the journals do not go back far enough.";
        return format!("{leads}\n{new}\n{also}");
    };
    // Put the cause on the first line, where an operator looks first.
    let cause = LeadershipLossCause::of(journals, before, Some(reign));
    let mut story = cause.as_ref().map(why).unwrap_or_default();
    let too = if before.leader == reign.leader { " (re-elected)" } else { "" };
    story += &format!("{leads} Previous leader: {}{too}.\n", before.leader);
    let Some(cause) = cause else { return story };
    match cause.from {
        Some(from) if reign.at > from => {
            story += &format!("Writes were unavailable for {}, until {} became leader.\n", span(reign.at.duration_since(from)), reign.leader);
        }
        Some(_) => {}
        None => {
            story += &format!("Unknown: how long writes were unavailable. The journals do not record when {} stopped.\n", before.leader)
        }
    }
    story += &(around(journals, before, &cause) + &also);
    if is_short { story } else { story + &lines(journals, cause.from.unwrap_or(cause.begun), reign.at + AFTER) }
}

fn leads(journals: &Journals, reign: &LeaderPeriod, next: Option<&LeaderPeriod>) -> String {
    let unit = if reign.is_zookeeper { "epoch" } else { "term" };
    let (leader, era, since) = (&reign.leader, format!("{unit} {}", reign.number), shown(reign.at));
    let mut told = match next {
        None => format!("{leader} has been leader since {since} ({era})."),
        Some(_) => format!("{leader} became leader at {since} ({era})."),
    };
    if reign.by != LeadershipWitnessRole::Leader {
        told += " This is inferred from other members; its journal was not provided.";
    }
    // Every majority includes a member that voted for the latest leader.
    if let (None, Some(voters)) = (next, leader_period::voters(journals))
        && journals.members().count() <= (voters - 1) / 2
    {
        told += &format!(
            " A newer leader may exist; ruling that out requires the journals of {} of the {voters} members.",
            voters.div_ceil(2)
        );
    }
    told
}

/// Explains why the cluster has no leader.
fn nobody(journals: &Journals, last: &LeaderPeriod, cause: &LeadershipLossCause) -> String {
    let from = cause.from.unwrap_or(last.at);
    let until = format!("The journals end without a leader. {} was leader until {}.\n", last.leader, shown(from));
    why(cause) + &until + &around(journals, last, cause) + &lines(journals, from, Timestamp::MAX)
}

fn why(cause: &LeadershipLossCause) -> String {
    format!("Why: {}.\n", cause.sentence.trim_end_matches('.'))
}

/// Formats the notes on a leadership loss: startup failures, advice and missing journals.
fn around(journals: &Journals, gone: &LeaderPeriod, cause: &LeadershipLossCause) -> String {
    let mut story = String::new();
    let mut own = journals.between(gone.at, Timestamp::MAX).rev().filter(|entry| entry.member == gone.leader);
    if let Some(Entry { at, event: Event::StartFailed { error }, .. }) = own.next() {
        story += &format!("Also: {} has been failing to start since {}: {error}.\n", gone.leader, shown(*at));
    }
    if let Some(advice) = &cause.advice {
        story += &format!("What to do: {advice}.\n");
    }
    if !journals.has(&gone.leader) {
        story += &format!("Unknown: events on {}, whose journal was not provided.\n", gone.leader);
    }
    story
}

/// Reports clock jumps during this leader period. Operators may suspect them, but they cannot cause a leader change.
fn clocks_set(journals: &Journals, reign: &LeaderPeriod, next: Option<&LeaderPeriod>) -> String {
    let until = next.map_or(Timestamp::MAX, |next| next.at);
    let told = journals.between(reign.at, until).filter_map(|entry| {
        let jump = entry.clock_jump()?;
        let direction = if jump.is_positive() { "forward" } else { "back" };
        let (seconds, member, at) = (jump.abs().as_secs_f64(), &entry.member, shown(entry.at));
        Some(format!(
            "Also: the clock jumped {direction} by {seconds:.3} s on {member} at {at}. Elections and leases do not use the \
             wall clock.\n"
        ))
    });
    told.collect()
}

/// Formats the journal entries between `from` and `to`, omitting the middle if there are too many.
fn lines(journals: &Journals, from: Timestamp, to: Timestamp) -> String {
    let mut entries: Vec<(&Entry, u32)> = Vec::new();
    for entry in journals.between(from, to) {
        let same = |(known, _): &&mut (&Entry, u32)| (&known.member, &known.text) == (&entry.member, &entry.text);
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
        let begins = if today == day { String::new() } else { format!("  {today}, UTC\n") };
        day = today;
        let again = if *times > 1 { format!(" ({times} times)") } else { String::new() };
        format!("{begins}  {}  {}{colon} {}{again}\n", entry.at.strftime("%H:%M:%S%.3f"), entry.member, entry.text)
    };
    let mut story = "What the members logged:\n".to_owned();
    let lines: Vec<String> = entries.iter().map(line).collect();
    if lines.len() <= LINES_MAX {
        return story + &lines.concat();
    }
    let half = LINES_MAX / 2;
    story += &lines[..half].concat();
    story += &format!("  … {} more lines …\n", lines.len() - 2 * half);
    story + &lines[lines.len() - half..].concat()
}

/// Formats a timestamp to the second. The timeline shows milliseconds.
fn shown(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

fn span(lasted: SignedDuration) -> String {
    match lasted.as_millis() {
        millis @ ..1_000 => format!("{} ms", millis.max(0)),
        millis => format!("{}.{} s", millis / 1_000, millis / 100 % 10),
    }
}

/// Formats a duration in seconds with one decimal, whatever its magnitude.
fn exact(lasted: SignedDuration) -> String {
    format!("{}.{} s", lasted.as_secs(), lasted.subsec_millis() / 100)
}
