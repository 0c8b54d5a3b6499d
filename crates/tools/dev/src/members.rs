//! Adds and removes members from the keyboard: `a` adds one, `r` removes the last.

use super::board::ProcessState;
use super::flavor::ClusterKind;
use super::plan::{self, MemberPlan};
use super::supervisor::{Supervisor, SupervisorInput};
use super::writer::TargetCluster;
use etcd_client::{TlsArgs, add_member, remove_member};

/// A requested membership change and its result.
pub(super) enum MemberChangeResult {
    Added(MemberPlan, Result<(), String>),
    Removed(usize, Result<(), String>),
}

impl Supervisor {
    /// Requests that a member be added. Its process is started once the request succeeds.
    pub(super) fn add_member(&mut self) {
        let Some(new) = self.may_change().then(|| plan::next(self.planned())).flatten() else { return };
        let (endpoints, tls, url) = (self.endpoints(), self.tls(), new.peer());
        self.board.say(format!("adding {} to the cluster", new.name));
        self.begin_change(move || MemberChangeResult::Added(new, add_member(endpoints, tls, url)));
    }

    /// Requests the removal of the last member, which then exits.
    pub(super) fn remove_member(&mut self) {
        let present = self.board.members.iter().rposition(|member| !member.removed);
        let Some(last) = present.filter(|_| self.may_change()) else { return };
        let (endpoints, tls, name) = (self.endpoints(), self.tls(), self.board.members[last].name.clone());
        let missing = self.board.missing_beside(last);
        self.board.say(format!("removing {name} from the cluster{missing}"));
        self.begin_change(move || MemberChangeResult::Removed(last, remove_member(endpoints, tls, name)));
    }

    fn may_change(&mut self) -> bool {
        if self.board.flavor == ClusterKind::Zookeeper {
            self.board.say("cannot change ZooKeeper membership interactively; edit the configuration files instead".to_owned());
        }
        self.board.flavor == ClusterKind::Etcd && !self.changing
    }

    fn begin_change(&mut self, change: impl FnOnce() -> MemberChangeResult + Send + 'static) {
        self.changing = true;
        let sender = self.sender.clone();
        std::thread::spawn(move || {
            let _ = sender.send(SupervisorInput::Changed(change()));
        });
    }

    /// Handles the result of a membership change request.
    pub(super) fn changed(&mut self, change: MemberChangeResult) {
        self.changing = false;
        let done = match change {
            MemberChangeResult::Added(_, Err(why)) => Err(format!("failed to add member: {why}")),
            // The member is already known to be removed, so the result of the request does not matter.
            MemberChangeResult::Removed(member, _) if self.board.members[member].removed => Ok(()),
            MemberChangeResult::Removed(_, Err(why)) => Err(format!("failed to remove member: {why}")),
            MemberChangeResult::Added(new, Ok(())) => self.start_added(new),
            MemberChangeResult::Removed(member, Ok(())) => self.let_go(member),
        };
        if let Err(why) = done {
            self.board.say(why);
        }
    }

    /// Marks this member as removed from the cluster, no matter which client requested the removal.
    pub(super) fn let_go(&mut self, member: usize) -> Result<(), String> {
        let left = &mut self.board.members[member];
        left.removed = true;
        let text = format!("{} was removed from the cluster and will stop", left.name);
        if let ProcessState::Down { restart, .. } = &mut left.state {
            *restart = None;
        }
        self.board.say(text);
        plan::note_removed(&self.planned()[member])
    }

    fn start_added(&mut self, new: MemberPlan) -> Result<(), String> {
        let mut members: Vec<MemberPlan> = self.present().cloned().collect();
        members.push(new.clone());
        plan::write_added(&new, &members)?;
        self.board.say(format!("{} was added and will become a voter once it has caught up", new.name));
        self.board.join(&new.name, new.client(), new.peer());
        self.take_in(new)
    }

    fn present(&self) -> impl Iterator<Item = &MemberPlan> {
        self.planned().iter().zip(&self.board.members).filter(|(_, member)| !member.removed).map(|(planned, _)| planned)
    }

    /// Returns the connection settings for client writes.
    pub(super) fn target(&self) -> TargetCluster {
        TargetCluster { flavor: self.board.flavor, endpoints: self.endpoints(), tls: self.tls() }
    }

    fn tls(&self) -> TlsArgs {
        let certificates = self.planned().first().and_then(|member| member.tls.as_ref());
        certificates.map_or_else(TlsArgs::default, |certificates| certificates.files().into())
    }

    /// Returns the client endpoints, excluding any whose port is now used by a member of another cluster.
    fn endpoints(&self) -> Vec<String> {
        let present = self.planned().iter().zip(&self.board.members).filter(|(_, member)| !member.removed && !member.stranger);
        present.map(|(planned, _)| planned.client()).collect()
    }
}
