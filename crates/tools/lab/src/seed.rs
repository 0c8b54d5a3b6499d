//! Exports a simulator run for the lab's player, positioned at the invariant violation if there is
//! one.

use super::recording::{PlaybackError, Protocol, RecordedRun, Recording, StoryStep};
use super::save::{self, BilingualRecordingTitle, DisplayLanguage, SavedRecording};
use checker::Violation;
use script::{DisplayRole, RecordedStep};
use std::collections::BTreeSet;

/// Renders the final steps of a simulated run as a standalone HTML page.
pub fn seed_page(
    protocol: Protocol,
    seed: u64,
    violation: Option<&Violation>,
    frames: Vec<RecordedStep>,
) -> String {
    save::page(&build_recording(protocol, seed, violation, frames))
}

fn build_recording(
    protocol: Protocol,
    seed: u64,
    violation: Option<&Violation>,
    frames: Vec<RecordedStep>,
) -> SavedRecording {
    let steps = steps(protocol, hide_inactive_members(frames), final_caption(violation));
    let last = steps.len().saturating_sub(1);
    let fault = violation.map(|violation| PlaybackError {
        take: 0,
        step: last,
        broken: true,
        text: violation.to_string(),
    });
    let title = match violation {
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
    let recording = Recording {
        protocol,
        era: protocol.term_label().into(),
        takes: vec![RecordedRun { steps, ..RecordedRun::default() }],
        fault,
    };
    SavedRecording {
        film: recording,
        title,
        take: 0,
        step,
        moment: None,
        lang: DisplayLanguage::En,
    }
}

/// Hides members that are down and non-voting throughout the recording. A run can accumulate many
/// of them.
fn hide_inactive_members(mut frames: Vec<RecordedStep>) -> Vec<RecordedStep> {
    let members = frames.iter().flat_map(|frame| &frame.members);
    let present: BTreeSet<u64> = members
        .filter(|member| member.role != DisplayRole::Down || member.voter)
        .map(|member| member.id)
        .collect();
    for frame in &mut frames {
        frame.members.retain(|member| present.contains(&member.id));
        frame.cut.retain(|(from, to)| present.contains(from) && present.contains(to));
        frame.flying.retain(|sent| present.contains(&sent.from) && present.contains(&sent.to));
        frame.moved.take_if(|sent| !present.contains(&sent.from) || !present.contains(&sent.to));
    }
    frames
}

/// Returns the English and Chinese captions for the last frame.
fn final_caption(violation: Option<&Violation>) -> (String, String) {
    violation.map_or_else(
        || {
            (
                "End of the run. No invariant was violated.".into(),
                "运行到此结束，没有违反任何规则。".into(),
            )
        },
        |Violation { invariant, .. }| {
            (
                format!("Invariant {invariant:?} is violated here."),
                format!("这里违反了规则 {invariant:?}。"),
            )
        },
    )
}

/// Groups frames into steps. Each fault, each new leader and the last frame start a new step.
fn steps(
    protocol: Protocol,
    frames: Vec<RecordedStep>,
    last_caption: (String, String),
) -> Vec<StoryStep> {
    let mut steps: Vec<StoryStep> = Vec::new();
    let mut leaders = Vec::new();
    let count = frames.len();
    for (at, frame) in frames.into_iter().enumerate() {
        let current_leaders = frame
            .members
            .iter()
            .filter(|member| member.role == DisplayRole::Leader)
            .map(|member| (member.id, member.era));
        let current_leaders: Vec<(u64, u64)> = current_leaders.collect();
        let new_leader = current_leaders.iter().find(|leader| !leaders.contains(*leader));
        let caption = if at + 1 == count {
            Some(last_caption.clone())
        } else if let Some(fault) = &frame.fault {
            Some((format!("Event: {fault}"), format!("发生：{fault}")))
        } else if let Some((id, term)) = new_leader {
            let term_label = match protocol {
                Protocol::Raft => "任期",
                Protocol::Zab => "纪元",
            };
            Some((
                format!("{id} is leader in {} {term}.", protocol.term_label()),
                format!("{id} 在{term_label} {term} 成为领导者。"),
            ))
        } else {
            steps.is_empty().then(|| {
                ("The final steps of this run.".to_owned(), "这次运行的最后时刻。".to_owned())
            })
        };
        if let Some((en, zh)) = caption {
            steps.push(StoryStep { en, zh, ..StoryStep::default() });
        }
        leaders = current_leaders;
        steps.last_mut().expect("first frame starts a step").moments.push(frame);
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::{SimOptions, SimTarget, SwitchableMechanism};

    fn record(options: &SimOptions) -> SavedRecording {
        let (outcome, frames) = sim::record(options);
        let protocol =
            if options.protocol == SimTarget::Zab { Protocol::Zab } else { Protocol::Raft };
        let saved = build_recording(protocol, outcome.seed, outcome.violation.as_ref(), frames);
        let steps = &saved.film.takes[0].steps;
        assert!(
            steps
                .iter()
                .all(|step| !step.moments.is_empty() && !step.en.is_empty() && !step.zh.is_empty())
        );
        for id in steps[0].moments[0].members.iter().map(|member| member.id) {
            let states =
                steps.iter().flat_map(|step| &step.moments).flat_map(|frame| &frame.members);
            assert!(
                states
                    .filter(|member| member.id == id)
                    .any(|member| member.role != DisplayRole::Down || member.voter),
                "{id}"
            );
        }
        saved
    }

    #[test]
    fn steps_are_split_at_faults_and_leader_changes() {
        for protocol in [SimTarget::Raft, SimTarget::Zab] {
            let mut options = SimOptions::new(7);
            options.protocol = protocol;
            options.seconds = 10;
            let saved = record(&options);
            let last = saved.film.takes[0].steps.last().expect("last step");
            assert_eq!(
                (saved.step, last.en.as_str()),
                (
                    Some(saved.film.takes[0].steps.len() - 1),
                    "End of the run. No invariant was violated."
                )
            );
            let end = last.moments.last().expect("last frame");
            assert!(
                end.members.iter().any(|member| member.role == DisplayRole::Leader),
                "no leader after faults stopped"
            );
        }
    }

    /// With these mechanisms disabled, rejoining members disrupt a healthy leader, which the
    /// simulator detects.
    #[test]
    fn recording_opens_at_violation() {
        let violated = (1..200).find_map(|seed| {
            let mut options = SimOptions::new(seed);
            options.disabled = vec![
                SwitchableMechanism::PreVote,
                SwitchableMechanism::CheckQuorum,
                SwitchableMechanism::Lease,
            ];
            options.seconds = 10;
            sim::run(&options).violation.map(|violation| (options, violation))
        });
        let (options, violation) = violated.expect("failing seed");
        let saved = record(&options);
        let fault = saved.film.fault.expect("violation is recorded");
        assert_eq!(
            (saved.step, fault.step, fault.text),
            (None, saved.film.takes[0].steps.len() - 1, violation.to_string())
        );
        let end = saved.film.takes[0].steps.last().expect("last step");
        assert_eq!(end.en, format!("Invariant {:?} is violated here.", violation.invariant));
    }
}
