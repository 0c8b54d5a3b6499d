//! Membership changes that operators request. They are validated as in etcd, then proposed to the log.
//!
//! One thing differs. A member that is added as a voter starts as a learner, and is promoted automatically once it has caught up
//! ([`super::promotion`]). So a member that never starts takes no quorum away, least of all from a cluster of one.

use crate::peer::Transport;
use crate::peer::http::{empty, request, whole};
use crate::shared::handle::{NoAnswer, Operation, ReplicaHandle};
use crate::shared::status::{LearnerProgress, StatusBoard};
use consensus::NodeId;
use etcd_wire::bootstrap::member_id;
use etcd_wire::error::KnownError;
use etcd_wire::peer::http::promote_path;
use etcd_wire::url::Url;
use hyper::{Method, StatusCode};
use keyspace::{Answer, Command, KeyspaceError, Member, MemberChange, MembersAnswer};
use replica::Refusal;
use runtime::clock::wall;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::info;

/// A member counts as healthy once a link to it has stood for so long (etcd's HealthInterval).
const HEALTHY: Duration = Duration::from_secs(5);
/// A learner is in sync once it has this share of the leader's log (etcd's readyPercentThreshold).
const READY_PERCENT: u64 = 90;
/// Interval between attempts at a membership change.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The reason why a membership change was refused.
#[derive(Debug)]
pub(crate) enum MembershipRefusal {
    /// For a reason that etcd's clients know.
    Known(KnownError),
    /// The log's order made it no change.
    Invalid(KeyspaceError),
    /// Nobody knows whether they do.
    NoAnswer(NoAnswer),
}

impl From<KnownError> for MembershipRefusal {
    fn from(known: KnownError) -> MembershipRefusal {
        MembershipRefusal::Known(known)
    }
}

/// A handle for requesting membership changes.
#[derive(Clone)]
pub(crate) struct MembershipChangeHandle {
    pub(crate) handle: ReplicaHandle,
    pub(crate) board: StatusBoard,
    pub(crate) transport: Arc<Transport>,
    /// Refuse what would lose the quorum (`--strict-reconfig-check`).
    pub(crate) strict: bool,
    /// How long a request may take.
    pub(crate) patience: Duration,
}

impl MembershipChangeHandle {
    /// Adds a member that does not run yet. Its id, and all members after that.
    pub(crate) async fn add(&self, peer_urls: &[String], is_learner: bool) -> Result<(u64, MembersAnswer), MembershipRefusal> {
        self.one_at_a_time(|| self.try_add(peer_urls, is_learner)).await
    }

    /// Removes a member for good.
    pub(crate) async fn remove(&self, id: u64) -> Result<MembersAnswer, MembershipRefusal> {
        self.one_at_a_time(|| self.try_remove(id)).await
    }

    /// Tries again while another change is under way: what was right before it may be wrong after it.
    async fn one_at_a_time<T, F: Future<Output = Result<T, MembershipRefusal>>>(
        &self,
        attempt: impl Fn() -> F,
    ) -> Result<T, MembershipRefusal> {
        let until = Instant::now() + self.patience;
        loop {
            match attempt().await {
                Err(MembershipRefusal::NoAnswer(NoAnswer::Refused(Refusal::TooManyRequests))) if Instant::now() < until => {
                    sleep(RETRY_INTERVAL).await;
                }
                done => return done,
            }
        }
    }

    async fn try_add(&self, peer_urls: &[String], is_learner: bool) -> Result<(u64, MembersAnswer), MembershipRefusal> {
        let peer_urls = urls(peer_urls)?;
        let members = self.members().await?;
        // Two learners at a time are one too many for all members, Go's included.
        if members.iter().any(|member| member.becomes_voter) {
            return Err(KnownError::TooManyLearners.into());
        }
        // Beside one that stays a learner, a new voter counts from the beginning, as in etcd.
        let crowded = members.iter().any(|member| member.is_learner);
        if !is_learner {
            self.check_addition(&members, crowded)?;
        }
        let joins = !is_learner && !crowded;
        let id = member_id(peer_urls.iter().map(String::as_str), "", Some(wall().0.as_secs())).0;
        let member = Member { id, peer_urls, is_learner: is_learner || joins, becomes_voter: joins, ..Member::default() };
        Ok((id, self.change(MemberChange::Add(member)).await?))
    }

    async fn try_remove(&self, id: u64) -> Result<MembersAnswer, MembershipRefusal> {
        let members = self.members().await?;
        let is_learner = members.iter().any(|member| member.id == id && member.is_learner);
        // Always check the removal of the last voter, even without the strict check: no change could ever be committed after it.
        if !is_learner && (self.strict || voters(&members).count() == 1) {
            self.check_removal(&members, id)?;
        }
        self.change(MemberChange::Remove { id }).await
    }

    /// Gives a member other peer URLs.
    pub(crate) async fn update(&self, id: u64, peer_urls: &[String]) -> Result<MembersAnswer, MembershipRefusal> {
        let peer_urls = urls(peer_urls)?;
        // Go members before 3.5.31 take what the entry says for what the member is.
        let is_learner = self.members().await?.iter().any(|member| member.id == id && member.is_learner);
        self.change(MemberChange::Update { id, peer_urls, is_learner }).await
    }

    /// Makes a voter of a learner that has caught up, which the leader alone knows.
    pub(crate) async fn promote(&self, id: u64) -> Result<MembersAnswer, MembershipRefusal> {
        let until = Instant::now() + self.patience;
        let mut leadership = self.board.leadership();
        loop {
            let leader = leadership.borrow_and_update().leader;
            match leader {
                Some(leader) if leader == self.me() => {
                    return self.promote_here(id, |learner| learner.matched * 100 >= learner.last * READY_PERCENT).await;
                }
                Some(leader) => match self.promote_at(leader, id).await {
                    Ok(()) => return self.agreed_members().await,
                    Err(Some(why)) => return Err(why.into()),
                    Err(None) => sleep(RETRY_INTERVAL).await,
                },
                None => {
                    let _ = timeout(RETRY_INTERVAL, leadership.changed()).await;
                }
            }
            if Instant::now() >= until {
                return Err(KnownError::Timeout.into());
            }
        }
    }

    /// Promotes a learner at the leader, if its progress satisfies `is_in_sync`.
    pub(crate) async fn promote_here(
        &self,
        id: u64,
        is_in_sync: fn(&LearnerProgress) -> bool,
    ) -> Result<MembersAnswer, MembershipRefusal> {
        let members = self.agreed_members().await?.members;
        match members.iter().find(|member| member.id == id) {
            None => return Err(KnownError::MemberNotFound.into()),
            Some(member) if !member.is_learner => return Err(KnownError::MemberNotLearner.into()),
            Some(_) => {}
        }
        if !self.board.learners().iter().any(|learner| learner.id.0 == id && is_in_sync(learner)) {
            return Err(KnownError::LearnerNotReady.into());
        }
        // The learner counts as started (etcd's IsReadyToPromoteMember).
        let started = started(&members) + 1;
        if self.strict && started < quorum(voters(&members).count() + 1) {
            return Err(KnownError::MemberNotEnoughStarted.into());
        }
        self.change(MemberChange::Promote { id }).await
    }

    /// Asks another member that leads, of either kind. `None`: it does not lead, or does not answer.
    pub(crate) async fn promote_at(&self, leader: NodeId, id: u64) -> Result<(), Option<KnownError>> {
        let peer = self.transport.peer(leader).ok_or(None)?;
        for url in peer.urls.all() {
            let Ok(request) = request(Method::POST, &url, &promote_path(id), empty()) else { continue };
            let answer = async { whole(self.transport.shared.client.ask(request).await?).await };
            let Ok(Ok((head, body))) = timeout(self.patience, answer).await else { continue };
            let says =
                |known: KnownError| String::from_utf8_lossy(&body).contains(known.text().trim_start_matches("etcdserver: "));
            return match head.status() {
                StatusCode::OK => Ok(()),
                StatusCode::NOT_FOUND => Err(Some(KnownError::MemberNotFound)),
                StatusCode::PRECONDITION_FAILED if says(KnownError::LearnerNotReady) => Err(Some(KnownError::LearnerNotReady)),
                StatusCode::PRECONDITION_FAILED if says(KnownError::MemberNotLearner) => Err(Some(KnownError::MemberNotLearner)),
                _ => Err(None),
            };
        }
        Err(None)
    }

    /// etcd's mayAddMember. Who is a learner first endangers no quorum, so that only one that is counted at once is judged by the links.
    fn check_addition(&self, members: &[Member], counted_at_once: bool) -> Result<(), KnownError> {
        let voting = voters(members).count();
        if counted_at_once && voting < 3 {
            return Err(KnownError::TooManyLearners);
        }
        if !self.strict {
            return Ok(());
        }
        let started = started(members);
        if started < quorum(voting + 1) && !(started == 1 && voting == 1) {
            return Err(KnownError::MemberNotEnoughStarted);
        }
        if voting > 1 && self.healthy(members) < quorum(voting + usize::from(counted_at_once)) {
            return Err(KnownError::Unhealthy);
        }
        Ok(())
    }

    /// etcd's mayRemoveMember.
    fn check_removal(&self, members: &[Member], id: u64) -> Result<(), KnownError> {
        let voting = voters(members).count();
        let left: Vec<Member> = members.iter().filter(|member| member.id != id).cloned().collect();
        if started(&left) < quorum(voters(&left).count()) {
            return Err(KnownError::MemberNotEnoughStarted);
        }
        // Who is down is no part of the quorum that works.
        let is_down = id != self.me().0 && !self.transport.connected().contains_key(&NodeId(id));
        if !is_down && self.healthy(members).saturating_sub(1) < quorum(voting.saturating_sub(1)) {
            return Err(KnownError::Unhealthy);
        }
        Ok(())
    }

    /// How many voters have been connected for long enough, this one included.
    fn healthy(&self, members: &[Member]) -> usize {
        let connected = self.transport.connected();
        let lasting = |member: &&Member| {
            member.id == self.me().0 || connected.get(&NodeId(member.id)).is_some_and(|&stood| stood >= HEALTHY)
        };
        voters(members).filter(lasting).count()
    }

    async fn change(&self, change: MemberChange) -> Result<MembersAnswer, MembershipRefusal> {
        // In the log, member 0 stands for no change at all, which nobody answers.
        if change.member() == 0 {
            return Err(KnownError::MemberNotFound.into());
        }
        info!(?change, "changing the members");
        match self.handle.ask(Operation::Write(Command::Member(change))).await {
            Ok(Ok(Answer::Members(members))) => Ok(members),
            Ok(Err(error)) => Err(MembershipRefusal::Invalid(error)),
            Ok(Ok(_)) => Err(MembershipRefusal::NoAnswer(NoAnswer::Stopped)),
            Err(why) => Err(MembershipRefusal::NoAnswer(why)),
        }
    }

    async fn members(&self) -> Result<Vec<Member>, MembershipRefusal> {
        self.handle.members().await.map(|answer| answer.members).ok_or(MembershipRefusal::NoAnswer(NoAnswer::Stopped))
    }

    async fn agreed_members(&self) -> Result<MembersAnswer, MembershipRefusal> {
        self.handle.agreed_members().await.ok_or(MembershipRefusal::Known(KnownError::Timeout))
    }

    fn me(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}

/// The URLs, as they are compared and hashed.
fn urls(urls: &[String]) -> Result<Vec<String>, KnownError> {
    let mut urls: Vec<Url> =
        urls.iter().map(|url| Url::parse(url)).collect::<Result<_, _>>().map_err(|_| KnownError::MemberBadUrls)?;
    urls.sort();
    if urls.is_empty() { Err(KnownError::MemberBadUrls) } else { Ok(urls.iter().map(Url::to_string).collect()) }
}

fn voters(members: &[Member]) -> impl Iterator<Item = &Member> {
    members.iter().filter(|member| !member.is_learner)
}

fn started(members: &[Member]) -> usize {
    voters(members).filter(|member| !member.name.is_empty()).count()
}

fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}
