//! Adds and removes members.

use super::cluster_view::ProcessState;
use super::flavor::ClusterKind;
use super::plan::{self, MemberPlan};
use super::supervisor::{Supervisor, SupervisorInput};
use super::writer::TargetCluster;
use anyhow::Result;
use etcd_client::{TlsArgs, add_member, remove_member};

/// A requested membership change and its result.
pub(super) enum MemberChangeResult {
    /// The result is the member's id.
    Added(MemberPlan, Result<u64>),
    /// The index is `None` for a member that another client has added.
    Removed(Option<usize>, Result<()>),
}

impl Supervisor {
    /// Requests that a member be added. Its process is started once the request succeeds.
    pub(super) fn add_member(&mut self) {
        if !self.may_change() {
            return;
        }
        let Some(new) = plan::next(self.plans()) else { return };
        let endpoints = self.endpoints();
        let tls = self.tls();
        let url = new.peer();
        self.cluster.log(format!("adding {} to the cluster", new.name));
        self.begin_change(move || MemberChangeResult::Added(new, add_member(endpoints, tls, url)));
    }

    /// Requests the removal of the last supervised member.
    pub(super) fn remove_last_member(&mut self) {
        if let Some(last) = self.cluster.members.iter().rfind(|member| !member.removed) {
            self.remove_member(last.id.clone());
        }
    }

    /// Requests the removal of a member, which then exits.
    pub(super) fn remove_member(&mut self, id: String) {
        let members = &self.cluster.members;
        let index = members.iter().position(|member| member.id == id);
        let name = self.cluster.name_of(&id).unwrap_or(&id).to_owned();
        if index.is_some_and(|index| members[index].removed) || !self.may_change() {
            return;
        }

        let endpoints = self.endpoints();
        let tls = self.tls();
        let warning = self.cluster.unresponsive_peers_warning(&name);
        self.cluster.log(format!("removing {name} from the cluster{warning}"));
        // The id of a member that has not responded since the start is unknown.
        let target = if id.is_empty() { name } else { id };
        self.begin_change(move || {
            MemberChangeResult::Removed(index, remove_member(endpoints, tls, target))
        });
    }

    fn may_change(&mut self) -> bool {
        if self.cluster.flavor == ClusterKind::Zookeeper {
            self.cluster.log(
                "cannot change ZooKeeper membership interactively; edit the configuration files \
                 instead"
                    .to_owned(),
            );
        } else if self.change_in_flight {
            self.cluster.log("a membership change is in flight; try again after it".to_owned());
        }
        self.cluster.flavor == ClusterKind::Etcd && !self.change_in_flight
    }

    fn begin_change(&mut self, change: impl FnOnce() -> MemberChangeResult + Send + 'static) {
        self.change_in_flight = true;
        let sender = self.sender.clone();
        std::thread::spawn(move || {
            let _ = sender.send(SupervisorInput::MembershipResult(change()));
        });
    }

    /// Handles the result of a membership change request.
    pub(super) fn on_membership_result(&mut self, change: MemberChangeResult) {
        self.change_in_flight = false;
        let result = match change {
            MemberChangeResult::Added(_, Err(error)) => Err(error.context("failed to add member")),
            // The member is already known to be removed, so the result of the request does not
            // matter.
            MemberChangeResult::Removed(Some(member), _)
                if self.cluster.members[member].removed =>
            {
                Ok(())
            }
            MemberChangeResult::Removed(_, Err(error)) => {
                Err(error.context("failed to remove member"))
            }
            MemberChangeResult::Added(new, Ok(id)) => self.start_added(new, id),
            MemberChangeResult::Removed(Some(member), Ok(())) => self.mark_removed(member),
            MemberChangeResult::Removed(None, Ok(())) => Ok(()),
        };
        if let Err(error) = result {
            self.cluster.log(format!("{error:#}"));
        }
    }

    /// Marks this member as removed from the cluster, no matter which client requested the removal.
    pub(super) fn mark_removed(&mut self, member: usize) -> Result<()> {
        let departed = &mut self.cluster.members[member];
        departed.removed = true;
        let text = format!("{} was removed from the cluster and will stop", departed.name);
        if let ProcessState::Down { restart, .. } = &mut departed.state {
            *restart = None;
        }
        self.cluster.log(text);
        plan::record_removed(&self.plans()[member])
    }

    fn start_added(&mut self, new: MemberPlan, id: u64) -> Result<()> {
        let mut members: Vec<MemberPlan> = self.current_members().cloned().collect();
        members.push(new.clone());
        plan::write_added(&new, &members)?;
        self.cluster
            .log(format!("{} was added and will become a voter once it has caught up", new.name));
        self.cluster.add_member(&new.name, new.client(), new.peer());
        self.cluster.set_id(self.cluster.members.len() - 1, format!("{id:x}"));
        self.supervise_added(new)
    }

    fn current_members(&self) -> impl Iterator<Item = &MemberPlan> {
        self.plans()
            .iter()
            .zip(&self.cluster.members)
            .filter(|(_, member)| !member.removed)
            .map(|(member_plan, _)| member_plan)
    }

    /// Returns the connection settings for client writes.
    pub(super) fn target(&self) -> TargetCluster {
        TargetCluster { flavor: self.cluster.flavor, endpoints: self.endpoints(), tls: self.tls() }
    }

    fn tls(&self) -> TlsArgs {
        let certificates = self.plans().first().and_then(|member| member.tls.as_ref());
        certificates.map_or_else(TlsArgs::default, |certificates| certificates.files().into())
    }

    /// Returns the client endpoints, excluding any whose port is now used by a member of another
    /// cluster.
    fn endpoints(&self) -> Vec<String> {
        let present = self
            .plans()
            .iter()
            .zip(&self.cluster.members)
            .filter(|(_, member)| !member.removed && !member.address_conflict);
        present.map(|(member_plan, _)| member_plan.client()).collect()
    }
}
