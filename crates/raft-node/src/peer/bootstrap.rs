//! Keeps two initial members with empty directories apart while a third may have the cluster's
//! data.
//!
//! The check precedes the exchange of directory ids. A member that waits here has stored nothing
//! about its peers, so it waits again after a restart, and stops with `DataLost` once the third
//! member responds with its earlier directory.

use super::{Transport, inquire};
use crate::disk::Metadata;
use crate::frame::invalid;
use consensus::NodeId;
use identity::FounderState;
use std::io::{self, ErrorKind};
use std::sync::Arc;

/// Fails if accepting `peer` would bootstrap a cluster beside another initial member that may have
/// data.
pub(super) async fn check(transport: &Arc<Transport>, peer: &Metadata) -> io::Result<()> {
    let options = &transport.shared.options;
    let own = transport.shared.metadata();
    let is_bootstrap = own.is_empty_founder()
        && peer.is_empty_founder()
        && own.merge(peer, NodeId(peer.id)).is_ok();
    if !is_bootstrap || options.force_bootstrap {
        return Ok(());
    }

    let others = own.addresses().filter(|&(id, _)| id != own.id && id != peer.id);
    let mut obstacles = Vec::new();
    for (id, response) in inquire(options, &transport.security, others).await {
        let response = response.map(|hello| hello.metadata);
        let state = classify(&own, response.as_ref());
        if state.permits_bootstrap() {
            continue;
        }

        // A member with data either exposes this directory as wiped, or has only been quicker to
        // bootstrap.
        let accepted = match response {
            Ok(theirs) => transport.accept(NodeId(id), theirs).await,
            Err(error) => Err(error),
        };
        if let Err(error) = accepted {
            obstacles
                .push(format!("member {id} at {} ({error})", own.address(id).unwrap_or_default()));
        }
    }

    if obstacles.is_empty() || !transport.shared.metadata().is_empty_founder() {
        return Ok(());
    }
    Err(invalid(format!(
        "it is empty, like this member, so the bootstrap waits for {}, which may have the \
         cluster's data; start, resume or reconnect that member; only if it has no data that you \
         need, restart this one with the force_bootstrap option",
        obstacles.join(" and ")
    )))
}

fn classify(own: &Metadata, response: Result<&Metadata, &io::Error>) -> FounderState {
    match response {
        Ok(theirs) if theirs.founders != own.founders => FounderState::NotRunning,
        Ok(theirs) if theirs.is_empty_founder() => FounderState::Empty,
        Ok(_) => FounderState::HasData,
        Err(error) => match error.kind() {
            // A proxy without a backend closes the connection, and another program responds with
            // invalid data.
            ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::UnexpectedEof
            | ErrorKind::InvalidData => FounderState::NotRunning,
            _ => FounderState::Silent,
        },
    }
}
