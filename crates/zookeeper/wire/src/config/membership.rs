//! Converts between an [`Ensemble`] and the protocol's [`Membership`], which carries the ensemble
//! as text (`reconfigEnabled`).

use super::{BadLine, Ensemble, reconfigure};
use crate::{Malformed, txn};
use bytes::Bytes;
use consensus::{Entry, Position};
use std::str::Utf8Error;
use zab::{Membership, Zab};
use znodes::{Change, EnsembleState};

/// Why a membership cannot be read.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum MembershipError {
    #[error(transparent)]
    Transaction(#[from] Malformed),
    #[error("reconfig transaction contains no membership")]
    Missing,
    #[error(transparent)]
    Encoding(#[from] Utf8Error),
    #[error(transparent)]
    Line(#[from] BadLine),
}

/// Converts an ensemble to a membership.
pub fn membership(ensemble: &Ensemble) -> Membership {
    let version = Position::from_zxid(ensemble.version);
    Membership {
        version,
        configuration: ensemble.configuration(),
        text: ensemble.to_string().into(),
    }
}

/// Parses the ensemble of a membership. The version in the text may be stale, because the first
/// leader assigns a version without rewriting the text.
pub fn ensemble_from_membership(membership: &Membership) -> Result<Ensemble, MembershipError> {
    let mut ensemble = parse(&membership.text)?;
    ensemble.version = membership.version.zxid();
    Ok(ensemble)
}

/// Returns the ensemble in a reconfig transaction, or `None` for other transactions. A server that
/// cannot parse the ensemble must not log the transaction.
pub fn ensemble_from_txn(data: &Bytes) -> Result<Option<Ensemble>, MembershipError> {
    if !txn::is_reconfig(data) {
        return Ok(None);
    }
    match txn::decode(data)?.change {
        Change::SetData { data: Some(text), .. } => parse(&text).map(Some),
        _ => Err(MembershipError::Missing),
    }
}

/// Reads the membership from a log entry, for [`zab::ReconfigSetup::read`].
pub fn read_membership(entry: &Entry) -> Option<Membership> {
    let ensemble = ensemble_from_txn(&entry.data).ok().flatten()?;
    Some(Membership {
        version: entry.position,
        ..membership(&Ensemble { version: entry.position.zxid(), ..ensemble })
    })
}

/// Returns the ensemble state for the leader's tree, or `None` if this server is not the leader or
/// reconfig is disabled.
pub fn ensemble_state(zab: &Zab, voters_min: usize) -> Option<EnsembleState> {
    zab.established()?;
    let mut memberships = zab.memberships();
    let current = memberships.next()?;
    Some(EnsembleState {
        config: current.text.clone(),
        version: current.version,
        is_changing: memberships.next().is_some(),
        synced: zab.synced_followers().chain([zab.id()]).collect(),
        voters_min,
        change: reconfigure,
    })
}

pub(super) fn parse(text: &[u8]) -> Result<Ensemble, MembershipError> {
    Ok(std::str::from_utf8(text)?.parse::<Ensemble>()?)
}
