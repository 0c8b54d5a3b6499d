//! Leader changes caused by the leader's own process, machine or disk, or by an operator.

use super::super::{shown, span, span_of};
use super::LeadershipLossCause;
use super::ending::{GONE, LeadershipEndEvidence, REFUSED, SILENCE, SOON, after};
use jiff::{SignedDuration, Timestamp};

impl LeadershipEndEvidence<'_> {
    pub(super) fn was_removed(&self) -> Option<LeadershipLossCause> {
        let is_without = |voters: &str| {
            let voters =
                voters.split([';']).next().unwrap_or_default().split(", and for the time being").next().unwrap_or_default();
            !voters.split(", ").any(|voter| voter == self.ended.leader)
        };
        self.own("it is no voter any more").map(|_| ()).or_else(|| {
            let (_, voters) = self.others(&["voters are now "])?;
            is_without(voters).then_some(())
        })?;
        Some(self.cause(format!("{} was removed from the cluster", self.ended.leader), None))
    }

    pub(super) fn all_were_down(&self) -> Option<LeadershipLossCause> {
        let leader_back = self.back().filter(|back| *back <= self.until);
        let others = self.others_back();
        let all = self.journals.members().count();
        (self.next.is_some() && all > 1 && leader_back.is_some() && others.len() == all - 1).then(|| {
            let sentence = "all members had stopped, and were started again".to_owned();
            LeadershipLossCause { from: None, ..self.cause(sentence, None) }
        })
    }

    pub(super) fn hung_disk(&self) -> Option<LeadershipLossCause> {
        let (_, lasted) = self.own("its log write has been open for ")?;
        let sentence = format!(
            "{}'s disk hung: a write to its log had not ended after {lasted}, so it gave up leadership",
            self.ended.leader
        );
        let advice = "see what kept the disk busy: a backup, a neighbour, a failing device. A disk for the log alone helps";
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    pub(super) fn stood_still(&self) -> Option<LeadershipLossCause> {
        let this_process = || self.own.iter().take_while(|entry| !entry.is_first);
        let leader = &self.ended.leader;
        let advice = "look for a paused virtual machine or container, swapping, or a machine that is too busy at that time";
        let slept = this_process().find_map(|entry| Some((*entry, after(entry, "its clock jumped forward by ")?)));
        if let Some((entry, lasted)) = slept
            && let (Some(silent), Some(jump)) = (self.silent_since(), span_of(lasted))
            && (entry.at - jump).duration_since(silent).abs() < SOON * 10
        {
            // Its own clock stood, too, so it noticed nothing else.
            let sentence = format!("{leader} stood still for {lasted}: its whole machine was paused, or slept");
            return Some(self.cause(sentence, Some(advice.to_owned())));
        }
        // A busy machine stalls now and then. What nobody could have noticed was not the end, and what came later is another story.
        let missed = || span_of(self.own("heard from ")?.1.split_once(" for ")?.1);
        let silence = self.others(&SILENCE).and_then(|(_, lasted)| span_of(lasted)).or_else(missed).unwrap_or(SOON);
        let own = self.journals.between(self.ended.at, Timestamp::MAX).filter(|entry| entry.member == *leader);
        let own = own.skip_while(|entry| entry.at < self.begun - silence - SOON).take_while(|entry| !entry.is_first);
        let stalls = own.filter_map(|entry| Some((entry.at, after(entry, "stood still for ")?.split(" or more").next()?)));
        let mut stalls = stalls.filter(|(at, lasted)| {
            let is_long = |lasted: SignedDuration| lasted * 2 >= silence && *at - lasted / 2 >= self.begun - silence;
            span_of(lasted).is_some_and(|lasted| is_long(lasted) && *at - lasted <= self.begun + SOON)
        });
        let lasted = stalls.next().map(|(_, lasted)| lasted.to_owned()).or_else(|| self.gave_up_late())?;
        let sentence =
            format!("{leader} stood still for {lasted}: its process or the whole machine was paused, or got no processor time");
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    /// A leader gives up when it has heard nothing for an election timeout, or soon after. One that took much longer did not run meanwhile. It
    /// says so itself unless it had no time to recover from the pause before.
    fn gave_up_late(&self) -> Option<String> {
        // By then another member may be the leader.
        let mut this_process = self.own.iter().take_while(|entry| !entry.is_first);
        let (at, said) = this_process.find_map(|entry| Some((entry.at, after(entry, "heard from ")?)))?;
        let lasted = span_of(said.split_once(" for ")?.1).filter(|lasted| at - *lasted <= self.begun + SOON)?;
        let own = self.journals.all().rev().filter(|entry| entry.member == self.ended.leader);
        let limits = ["with an election timeout of ", "with a limit of "];
        let limit = own.filter_map(|entry| limits.iter().find_map(|words| span_of(after(entry, words)?))).next()?;
        (lasted > limit * 3).then(|| format!("about {}", span(lasted - limit)))
    }

    /// The leader's process was shut down gracefully.
    pub(super) fn was_stopped(&self) -> Option<LeadershipLossCause> {
        let (stopped, _) = self.own("was told to stop")?;
        // If the member had been in trouble long before it was stopped, the stop is not the cause.
        (stopped.at <= self.begun + SOON).then(|| {
            let leader = &self.ended.leader;
            let sentence = match self.own("hands ") {
                Some(_) => format!("{leader} was told to stop, and handed leadership over first"),
                None => format!("{leader} was told to stop, and nobody was there to take over"),
            };
            self.cause(sentence, None)
        })
    }

    pub(super) fn ended_by_itself(&self) -> Option<LeadershipLossCause> {
        let (_, why) = self.own("stopped by itself: ")?;
        let leader = &self.ended.leader;
        let advice = if why.contains("No space left") {
            format!("make room on the disk of {leader}, and start it again")
        } else {
            format!("see the last lines of {leader}'s log")
        };
        Some(self.cause(format!("{leader} could not go on, and ended: {why}"), Some(advice)))
    }

    pub(super) fn handed_over(&self) -> Option<LeadershipLossCause> {
        let own = self.own.iter().take_while(|entry| entry.at <= self.until && !entry.is_first);
        let last = own.filter(|entry| entry.text.contains("hand leadership to") || entry.text.contains("hands ")).last();
        let hands = last.map(|entry| !entry.text.contains("did not hand"));
        if !hands.unwrap_or_else(|| self.others(&["{} hands leadership over"]).is_some()) {
            return None;
        }
        let leader = &self.ended.leader;
        if let Some((_, hung)) = self.own("tries to hand leadership over: ") {
            let advice = format!("see {leader}'s log, and restart it if it has not recovered");
            return Some(self.cause(format!("{leader} handed leadership over: {hung}"), Some(advice)));
        }
        let sentence = match self.own("was asked to hand leadership to ") {
            Some((_, to)) => format!("somebody moved leadership from {leader} to {to}, as with `etcdctl move-leader`"),
            None if self.journals.has(leader) => {
                format!("{leader} handed leadership over: it was stopped, or somebody asked for it")
            }
            None => format!("{leader} handed leadership over: it was stopped, somebody asked for it, or its disk was too slow"),
        };
        Some(self.cause(sentence, None))
    }

    pub(super) fn died(&self) -> Option<LeadershipLossCause> {
        let (sign, _) = self.others(&GONE)?;
        if self.lived() {
            return None;
        }
        if self.ended.era == "epoch" && !self.journals.has(&self.ended.leader) {
            return Some(LeadershipLossCause { from: Some(sign.at), ..self.closed_its_links() });
        }
        let others = self.others_back();
        let too = if others.is_empty() {
            String::new()
        } else {
            format!(". There was no majority until {} was back, too", others.join(", "))
        };
        Some(LeadershipLossCause { from: Some(sign.at), ..self.without_a_word(&too) })
    }

    /// A ZooKeeper server that is stopped, or that gives up, does not say so to the others. They see that its links end, and whether its process
    /// is there for the next election.
    fn closed_its_links(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let is_gone = self.others(&REFUSED).is_some() || self.others(&[" not running"]).is_some();
        let what = if is_gone {
            "process ended: it was killed, it crashed, or it was stopped"
        } else {
            "links ended: its process ended, or it gave up because of its disk or its network"
        };
        self.cause(format!("{leader}'s {what}"), Some(format!("see the log of {leader}")))
    }

    /// Only the leader's own journal is there, and all that it shows is that its process began anew.
    pub(super) fn began_anew(&self) -> Option<LeadershipLossCause> {
        self.back()?;
        Some(LeadershipLossCause { from: None, ..self.without_a_word("") })
    }

    fn without_a_word(&self, too: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let back = self.back().map_or_else(String::new, |back| format!("; it was back at {}", shown(back)));
        let advice = format!(
            "look for the reason in the log of {leader} and in the kernel's: a crash, no memory left, kill -9. A leader that is stopped with SIGTERM hands over first"
        );
        self.cause(format!("{leader}'s process died: it was killed, or it crashed{back}{too}"), Some(advice))
    }
}
