//! Exports a simulator run for the lab's player, positioned at the invariant violation if there is one.

use super::recording::{PlaybackError, Protocol, RecordedRun, Recording, StoryStep};
use super::save::{self, BilingualRecordingTitle, DisplayLanguage, SavedRecording};
use script::{RecordedStep, ShownRole};
use sim::{Outcome, SimOptions, Violation};
use std::collections::BTreeSet;
use std::path::Path;

/// Runs a seed and writes a recording of its final steps to `file`.
pub fn write(options: &SimOptions, file: &Path) -> Result<Outcome, String> {
    let (outcome, scenes) = sim::film(options);
    let kept = kept(options, &outcome, scenes);
    std::fs::write(file, save::page(&kept)).map_err(|error| format!("cannot write {}: {error}", file.display()))?;
    Ok(outcome)
}

fn kept(options: &SimOptions, outcome: &Outcome, scenes: Vec<RecordedStep>) -> SavedRecording {
    let protocol = match options.protocol {
        sim::SimTarget::Raft | sim::SimTarget::Etcd => Protocol::Raft,
        sim::SimTarget::Zab | sim::SimTarget::ZooKeeper => Protocol::Zab,
    };
    let steps = steps(protocol, with_those_present(scenes), end(outcome));
    let last = steps.len().saturating_sub(1);
    let fault = outcome.violation.as_ref().map(|violation| PlaybackError {
        take: 0,
        step: last,
        broken: true,
        text: violation.to_string(),
    });
    let seed = outcome.seed;
    let title = match &outcome.violation {
        Some(violation) => BilingualRecordingTitle {
            en: format!("Seed {seed} violates {:?}", violation.invariant),
            zh: format!("种子 {seed} 违反了 {:?}", violation.invariant),
        },
        None => BilingualRecordingTitle {
            en: format!("Seed {seed}: end of the run"),
            zh: format!("种子 {seed}：运行的最后时刻"),
        },
    };
    let step = fault.is_none().then_some(last);
    let film =
        Recording { protocol, era: protocol.era().into(), takes: vec![RecordedRun { steps, ..RecordedRun::default() }], fault };
    SavedRecording { film, title, take: 0, step, moment: None, lang: DisplayLanguage::En }
}

/// Hides members that are down and non-voting throughout the recording. A run can accumulate many of them.
fn with_those_present(mut scenes: Vec<RecordedStep>) -> Vec<RecordedStep> {
    let members = scenes.iter().flat_map(|scene| &scene.members);
    let present: BTreeSet<u64> =
        members.filter(|member| member.role != ShownRole::Down || member.voter).map(|member| member.id).collect();
    for scene in &mut scenes {
        scene.members.retain(|member| present.contains(&member.id));
        scene.cut.retain(|(from, to)| present.contains(from) && present.contains(to));
        scene.flying.retain(|sent| present.contains(&sent.from) && present.contains(&sent.to));
        scene.moved.take_if(|sent| !present.contains(&sent.from) || !present.contains(&sent.to));
    }
    scenes
}

/// Returns the English and Chinese captions for the last frame.
fn end(outcome: &Outcome) -> (String, String) {
    outcome.violation.as_ref().map_or_else(
        || ("End of the run. No invariant was violated.".into(), "运行到此结束，没有违反任何规则。".into()),
        |Violation { invariant, .. }| {
            (format!("Invariant {invariant:?} is violated here."), format!("这里违反了规则 {invariant:?}。"))
        },
    )
}

/// Groups frames into steps. Each fault, each new leader and the last frame start a new step.
fn steps(protocol: Protocol, scenes: Vec<RecordedStep>, end: (String, String)) -> Vec<StoryStep> {
    let mut steps: Vec<StoryStep> = Vec::new();
    let mut leaders = Vec::new();
    let count = scenes.len();
    for (at, scene) in scenes.into_iter().enumerate() {
        let leads = scene.members.iter().filter(|member| member.role == ShownRole::Leader).map(|member| (member.id, member.era));
        let leads: Vec<(u64, u64)> = leads.collect();
        let new = leads.iter().find(|leader| !leaders.contains(*leader));
        let said = if at + 1 == count {
            Some(end.clone())
        } else if let Some(fault) = &scene.fault {
            Some((format!("Event: {fault}"), format!("发生：{fault}")))
        } else if let Some((id, era)) = new {
            let word = match protocol {
                Protocol::Raft => "任期",
                Protocol::Zab => "纪元",
            };
            Some((format!("{id} is leader in {} {era}.", protocol.era()), format!("{id} 在{word} {era} 成为领导者。")))
        } else {
            steps.is_empty().then(|| ("The final steps of this run.".to_owned(), "这次运行的最后时刻。".to_owned()))
        };
        if let Some((en, zh)) = said {
            steps.push(StoryStep { en, zh, ..StoryStep::default() });
        }
        leaders = leads;
        steps.last_mut().expect("first frame starts a step").moments.push(scene);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::SwitchableMechanism;

    fn filmed(options: &SimOptions) -> SavedRecording {
        let (outcome, scenes) = sim::film(options);
        let kept = kept(options, &outcome, scenes);
        let steps = &kept.film.takes[0].steps;
        assert!(steps.iter().all(|step| !step.moments.is_empty() && !step.en.is_empty() && !step.zh.is_empty()));
        for id in steps[0].moments[0].members.iter().map(|member| member.id) {
            let standings = steps.iter().flat_map(|step| &step.moments).flat_map(|scene| &scene.members);
            assert!(
                standings.filter(|member| member.id == id).any(|member| member.role != ShownRole::Down || member.voter),
                "{id}"
            );
        }
        kept
    }

    #[test]
    fn a_run_is_told_by_its_faults_and_leaders() {
        for protocol in [sim::SimTarget::Raft, sim::SimTarget::Zab] {
            let mut options = SimOptions::new(7);
            (options.protocol, options.seconds) = (protocol, 10);
            let kept = filmed(&options);
            let last = kept.film.takes[0].steps.last().expect("last step");
            assert_eq!(
                (kept.step, last.en.as_str()),
                (Some(kept.film.takes[0].steps.len() - 1), "End of the run. No invariant was violated.")
            );
            let end = last.moments.last().expect("last frame");
            assert!(end.members.iter().any(|member| member.role == ShownRole::Leader), "no leader after faults stopped");
        }
    }

    /// With these mechanisms disabled, rejoining members disrupt a healthy leader, which the simulator detects.
    #[test]
    fn a_violation_is_where_the_page_opens() {
        let violated = (1..200).find_map(|seed| {
            let mut options = SimOptions::new(seed);
            (options.off, options.seconds) =
                (vec![SwitchableMechanism::PreVote, SwitchableMechanism::CheckQuorum, SwitchableMechanism::Lease], 10);
            sim::run(&options).violation.map(|violation| (options, violation))
        });
        let (options, violation) = violated.expect("failing seed");
        let kept = filmed(&options);
        let fault = kept.film.fault.expect("violation is recorded");
        assert_eq!((kept.step, fault.step, fault.text), (None, kept.film.takes[0].steps.len() - 1, violation.to_string()));
        let end = kept.film.takes[0].steps.last().expect("last step");
        assert_eq!(end.en, format!("Invariant {:?} is violated here.", violation.invariant));
    }
}
