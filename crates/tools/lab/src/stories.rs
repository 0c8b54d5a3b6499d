//! Stories: golden scripts with an English and a Chinese caption for each step.
//!
//! A step is the group of commands between two comments in a script. `stories/R1.txt` contains a
//! title and one paragraph per step:
//!
//! ```text
//! en title | zh title
//!
//! What the first step shows.
//! 第一步说明了什么。
//! ```
//!
//! Each `cluster` command starts a separate run. If there are several, the second line names them:
//! `en / en | zh / zh`.

use super::recording::{Protocol, StoryStep};
use serde::Serialize;

/// A golden script with explanations for a general reader.
pub(super) struct Story {
    pub(super) id: &'static str,
    pub(super) protocol: Protocol,
    /// Path of the golden script in `crates/tools/script/tests/scripts`, without the extension.
    path: &'static str,
    golden: &'static str,
    captions: &'static str,
}

macro_rules! story {
    ($id:literal, $protocol:ident, $path:literal) => {
        Story {
            id: $id,
            protocol: Protocol::$protocol,
            path: $path,
            golden: include_str!(concat!("../../script/tests/scripts/", $path, ".txt")),
            captions: include_str!(concat!("stories/", $id, ".txt")),
        }
    };
}

/// All stories, in recommended reading order.
const STORIES: &[Story] = &[
    story!("R1", Raft, "raft/election/first_timeout_wins"),
    story!("R2", Raft, "raft/election/missed_heartbeats_start_an_election"),
    story!("R3", Raft, "raft/election/lower_term_is_rejected"),
    story!("R4", Raft, "raft/election/four_nodes_split_vote_then_resolve"),
    story!("R5", Raft, "raft/replication/command_is_applied_at_majority"),
    story!("R6", Raft, "raft/replication/unreachable_follower_is_retried_until_it_answers"),
    story!("R7", Raft, "raft/replication/leader_table_tracks_every_follower"),
    story!("R8", Raft, "raft/replication/new_leader_overwrites_divergent_tail"),
    story!("R9", Raft, "raft/replication/old_term_entry_commits_only_with_a_new_one"),
    story!("Z1", Zab, "zab/stuck_sender_follows_the_majority"),
    story!("Z2", Zab, "zab/better_vote_is_epoch_then_zxid_then_id"),
    story!("Z3", Zab, "zab/logical_clock_joins_rounds"),
    story!("Z4", Zab, "zab/late_server_joins_current_leader"),
    story!("Z5", Zab, "zab/leader_death_elects_a_new_one"),
    story!("Z6", Zab, "zab/no_majority_no_leader"),
    story!("Z7", Zab, "zab/weights_and_groups_decide"),
    story!("Z8", Zab, "zab/observers_serve_but_never_vote"),
    story!("Z9", Zab, "zab/write_through_a_follower"),
    story!("Z10", Zab, "zab/finalize_wait_admits_better_vote"),
    story!("Z11", Zab, "zab/probes_tell_a_dead_host_from_a_paused_process"),
    story!("E1", Raft, "raft/prevote/prevote_keeps_minority_terms_unchanged"),
    story!("E2", Raft, "raft/checkquorum/check_quorum_ends_the_stale_leader"),
    story!("E3", Raft, "raft/lease/lease_rejects_disruptive_candidate"),
    story!("E4", Raft, "raft/lease/lease_without_check_quorum_is_stuck"),
    story!("E5", Raft, "raft/checkquorum/stuck_candidate_is_freed"),
    story!("E6", Raft, "raft/read/read_index_is_never_stale"),
    story!("E7", Raft, "raft/prevote/lower_term_prevote_is_answered"),
    story!("E8", Raft, "raft/members/removed_member_does_not_disrupt_cluster"),
    story!("E9", Raft, "raft/transfer/transfer_bypasses_lease"),
    story!("E10", Raft, "raft/election/probes_tell_a_dead_host_from_a_paused_process"),
];

/// An item of the `/stories` response.
#[derive(Debug, Serialize)]
pub(super) struct StoryListItem {
    id: &'static str,
    title: BilingualStoryTitle,
    protocol: Protocol,
    /// File name of the golden script, which states the property under test.
    script: &'static str,
}

#[derive(Debug, Serialize)]
struct BilingualStoryTitle {
    en: &'static str,
    zh: &'static str,
}

pub(super) fn list() -> Vec<StoryListItem> {
    let list_item = |story: &Story| {
        let (en, zh) = story
            .captions
            .lines()
            .next()
            .and_then(|titles| titles.split_once(" | "))
            .unwrap_or((story.id, story.id));
        let script = story.path.rsplit('/').next().unwrap_or(story.path);
        StoryListItem {
            id: story.id,
            title: BilingualStoryTitle { en, zh },
            protocol: story.protocol,
            script,
        }
    };
    STORIES.iter().map(list_item).collect()
}

pub(super) fn find(id: &str) -> Option<&'static Story> {
    STORIES.iter().find(|story| story.id == id)
}

impl Story {
    /// Returns the commands and captions of each step.
    pub(super) fn steps(&self) -> Vec<StoryStep> {
        let mut captions = self.paragraphs();
        let steps = commands(self.golden).into_iter().map(|commands| {
            let (en, zh) = captions.next().unwrap_or_default();
            StoryStep { commands, en: en.into(), zh: zh.into(), moments: Vec::new() }
        });
        steps.collect()
    }

    /// The names of the story's runs, in both languages.
    pub(super) fn run_names(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let (en, zh) = self
            .captions
            .lines()
            .nth(1)
            .and_then(|run_names| run_names.split_once(" | "))
            .unwrap_or_default();
        en.split(" / ").zip(zh.split(" / "))
    }

    fn paragraphs(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let paragraphs = self
            .captions
            .split("\n\n")
            .skip(1)
            .map(str::trim)
            .filter(|paragraph| !paragraph.is_empty());
        paragraphs.map(|paragraph| paragraph.split_once('\n').unwrap_or((paragraph, "")))
    }
}

/// Extracts a golden script's commands, grouped by step. Skips the expected output, which runs from
/// `---` to the next blank line.
fn commands(golden: &str) -> Vec<Vec<String>> {
    let mut steps: Vec<Vec<String>> = Vec::new();
    let mut in_output = false;
    let mut starts_step = true;
    for line in golden.lines().map(str::trim) {
        match line {
            "" => in_output = false,
            _ if in_output => {}
            "---" => in_output = true,
            _ if line.starts_with('#') => starts_step = true,
            command => {
                if core::mem::take(&mut starts_step) {
                    steps.push(Vec::new());
                }
                steps.last_mut().expect("first command starts a step").push(command.to_owned());
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_has_captions_in_both_languages() {
        for story in STORIES {
            let id = story.id;
            assert!(
                story.captions.lines().next().is_some_and(|titles| titles.contains(" | ")),
                "{id}.txt must start with an English and a Chinese title"
            );
            let steps = commands(story.golden);
            let captions = story.paragraphs().collect::<Vec<_>>();
            assert_eq!(
                steps.len(),
                captions.len(),
                "{id}.txt must have one paragraph per step of {}.txt",
                story.path
            );
            for (step, (en, zh)) in captions.iter().enumerate() {
                assert!(
                    !en.is_empty() && !zh.is_empty() && !zh.contains('\n'),
                    "{id}.txt, step {}: expected one line per language: {en}",
                    step + 1
                );
                let is_chinese =
                    |text: &str| text.chars().any(|c| ('\u{4e00}'..'\u{a000}').contains(&c));
                assert!(
                    !is_chinese(en) && is_chinese(zh),
                    "{id}.txt, step {}: expected English, then Chinese",
                    step + 1
                );
            }
            for commands in steps {
                let at = commands
                    .iter()
                    .position(|command| command.trim_start_matches('(').starts_with("cluster"));
                assert!(
                    at.is_none_or(|at| at == 0),
                    "{}.txt: `cluster` must start a step; add a comment above it",
                    story.path
                );
            }
        }
    }

    #[test]
    fn multi_run_stories_name_every_run() {
        for story in STORIES {
            let runs = super::super::play::runs(story);
            let named = runs.iter().filter(|run| !run.en.is_empty() && !run.zh.is_empty()).count();
            let expected = if runs.len() > 1 { runs.len() } else { 0 };
            assert_eq!(
                (named, story.run_names().count().max(1)),
                (expected, runs.len()),
                "{}.txt",
                story.id
            );
        }
    }

    #[test]
    fn comments_delimit_steps() {
        let golden = "# a\n#\n# b\ncluster 3\nrun 1s\n---\n1: # no comment\n\n(run 2s)\n---\nok\n\n# c\n\n# \
             d\nstatus\n# e\nshow\n---\nok\n";
        assert_eq!(
            commands(golden),
            [&["cluster 3", "run 1s", "(run 2s)"][..], &["status"], &["show"]]
        );
    }
}
