//! `quorate why`: combines all members' journals to explain which member leads, since when, and why the previous leader no longer does.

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

/// Where `quorate dev` keeps its members' folders.
const DEV: [&str; 2] = ["quorate-dev", "quorate-dev-zookeeper"];
/// So many lines of a story are shown.
const LINES_MAX: usize = 40;
/// What happened so soon after a change still belongs to it.
const AFTER: SignedDuration = SignedDuration::from_millis(500);

/// Tells it.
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

/// What happened in one cluster.
fn story(journals: &Journals, all: bool) -> Result<String, String> {
    let reigns = leader_period::all(journals);
    let Some(last) = reigns.last() else {
        let members: Vec<&str> = journals.members().collect();
        return Err(format!("nobody has been elected in what the journals of {} hold", members.join(", ")));
    };
    // The last leader may be gone without a successor.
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
            "name the members' data folders, copies of their journals or their URLs; there is no folder of `quorate dev` here"
                .to_owned(),
        );
    }
    Ok(found)
}

/// Why a leader went, and who came.
fn told(journals: &Journals, reigns: &[LeaderPeriod], place: usize, is_short: bool) -> String {
    let reign = &reigns[place];
    let next = reigns.get(place + 1);
    let leads = leads(journals, reign, next);
    let also = clocks_set(journals, reign, next);
    let Some(before) = place.checked_sub(1).map(|place| &reigns[place]) else {
        let new = "No earlier leader is in these journals: the cluster is new, or they do not reach back further.";
        return format!("{leads}\n{new}\n{also}");
    };
    // The cause comes first: an operator who checks the next morning finds the answer in the first line.
    let cause = LeadershipLossCause::of(journals, before, Some(reign));
    let mut story = cause.as_ref().map(why).unwrap_or_default();
    let too = if before.leader == reign.leader { ", too" } else { "" };
    story += &format!("{leads} Before, {} led{too}.\n", before.leader);
    let Some(cause) = cause else { return story };
    match cause.from {
        Some(from) if reign.at > from => {
            story += &format!("Writes waited for {}, until {} led.\n", span(reign.at.duration_since(from)), reign.leader);
        }
        Some(_) => {}
        None => {
            story += &format!("Not known: how long writes waited. These journals do not say when {} stopped.\n", before.leader)
        }
    }
    story += &(around(journals, before, &cause) + &also);
    if is_short { story } else { story + &lines(journals, cause.from.unwrap_or(cause.begun), reign.at + AFTER) }
}

fn leads(journals: &Journals, reign: &LeaderPeriod, next: Option<&LeaderPeriod>) -> String {
    let unit = if reign.is_zookeeper { "epoch" } else { "term" };
    let (leader, era, since) = (&reign.leader, format!("{unit} {}", reign.number), shown(reign.at));
    let mut told = match next {
        None => format!("{leader} has led since {since} ({era})."),
        Some(_) => format!("{leader} led from {since} on ({era})."),
    };
    if reign.by != LeadershipWitnessRole::Leader {
        told += " Others say so; its own journal was not given.";
    }
    // Any majority of the members holds one that voted for the latest leader.
    if let (None, Some(voters)) = (next, leader_period::voters(journals))
        && journals.members().count() <= (voters - 1) / 2
    {
        told += &format!(
            " Whether another leads by now is not known: that takes the journals of {} of the {voters} members.",
            voters.div_ceil(2)
        );
    }
    told
}

/// Why there is no leader.
fn nobody(journals: &Journals, last: &LeaderPeriod, cause: &LeadershipLossCause) -> String {
    let from = cause.from.unwrap_or(last.at);
    let until = format!("Nobody leads, as far as these journals go. {} led until {}.\n", last.leader, shown(from));
    why(cause) + &until + &around(journals, last, cause) + &lines(journals, from, Timestamp::MAX)
}

fn why(cause: &LeadershipLossCause) -> String {
    format!("Why: {}.\n", cause.sentence.trim_end_matches('.'))
}

/// What else is to be known of a leader's end, and what is not.
fn around(journals: &Journals, gone: &LeaderPeriod, cause: &LeadershipLossCause) -> String {
    let mut story = String::new();
    let mut own = journals.between(gone.at, Timestamp::MAX).rev().filter(|entry| entry.member == gone.leader);
    if let Some(Entry { at, event: Event::StartFailed { error }, .. }) = own.next() {
        story += &format!("Also: {} does not start since {}: {error}.\n", gone.leader, shown(*at));
    }
    if let Some(advice) = &cause.advice {
        story += &format!("What helps: {advice}.\n");
    }
    if !journals.has(&gone.leader) {
        story += &format!("Not known: what {} itself saw. Its journal was not given.\n", gone.leader);
    }
    story
}

/// Reports the members whose clock was set during this leader period. Operators look for a connection, but there is none.
fn clocks_set(journals: &Journals, reign: &LeaderPeriod, next: Option<&LeaderPeriod>) -> String {
    let until = next.map_or(Timestamp::MAX, |next| next.at);
    let told = journals.between(reign.at, until).filter_map(|entry| {
        let jump = entry.clock_jump()?;
        let direction = if jump.is_positive() { "forward" } else { "back" };
        let (seconds, member, at) = (jump.abs().as_secs_f64(), &entry.member, shown(entry.at));
        Some(format!(
            "Also: the clock jumped {direction} by {seconds:.3} s on {member} at {at}. Elections and leases do not go by it.\n"
        ))
    });
    told.collect()
}

/// What was written from then to then: its beginning and its end, if it is long.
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
        // A server's number and the next word would run into each other.
        let colon = if entry.is_zookeeper { ":" } else { "" };
        let today = entry.at.strftime("%Y-%m-%d").to_string();
        let begins = if today == day { String::new() } else { format!("  {today}, UTC\n") };
        day = today;
        let again = if *times > 1 { format!(" ({times} times)") } else { String::new() };
        format!("{begins}  {}  {}{colon} {}{again}\n", entry.at.strftime("%H:%M:%S%.3f"), entry.member, entry.text)
    };
    let mut story = "What the members wrote:\n".to_owned();
    let lines: Vec<String> = entries.iter().map(line).collect();
    if lines.len() <= LINES_MAX {
        return story + &lines.concat();
    }
    let half = LINES_MAX / 2;
    story += &lines[..half].concat();
    story += &format!("  … {} more lines …\n", lines.len() - 2 * half);
    story + &lines[lines.len() - half..].concat()
}

/// To the second: the lines of the journals say it exactly.
fn shown(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

fn span(lasted: SignedDuration) -> String {
    match lasted.as_millis() {
        millis @ ..1_000 => format!("{} ms", millis.max(0)),
        millis => format!("{}.{} s", millis / 1_000, millis / 100 % 10),
    }
}

/// For what may have lasted a day.
fn exact(lasted: SignedDuration) -> String {
    format!("{}.{} s", lasted.as_secs(), lasted.subsec_millis() / 100)
}
