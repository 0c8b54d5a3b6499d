//! Formats Raft messages.

use crate::display::entries;
use bytes::Bytes;
use raft::{Body, Message};

/// Size of the contexts that members generate.
const CONTEXT_BYTES: usize = 16;

/// The message's name, by which scripts select it.
pub(super) fn name(body: &Body) -> &'static str {
    match body {
        Body::RequestPreVote { .. } => "RequestPreVote",
        Body::PreVote { .. } => "PreVote",
        Body::RequestVote { .. } => "RequestVote",
        Body::Vote { .. } => "Vote",
        Body::Append { .. } => "Append",
        Body::Appended { .. } => "Appended",
        Body::Refused { .. } => "Refused",
        Body::Heartbeat { .. } => "Heartbeat",
        Body::HeartbeatAck { .. } => "HeartbeatAck",
        Body::InstallSnapshot { .. } => "InstallSnapshot",
        Body::Propose { .. } => "Propose",
        Body::ReadIndex { .. } => "ReadIndex",
        Body::ReadIndexReady { .. } => "ReadIndexReady",
        Body::TransferLeadership { .. } => "TransferLeadership",
        Body::TimeoutNow => "TimeoutNow",
    }
}

/// Formats a message, starting with its name.
pub(super) fn describe(names: &mut ContextNames, message: &Message) -> String {
    let details = match &message.body {
        Body::RequestPreVote { last } => format!(", last entry {last}"),
        Body::RequestVote { last, transfer: false } => format!(", last entry {last}"),
        Body::RequestVote { last, transfer: true } => {
            format!(", last entry {last}, leadership transfer")
        }
        Body::PreVote { granted } | Body::Vote { granted } => {
            if *granted { ": granted" } else { ": rejected" }.into()
        }
        Body::Append { previous, entries: sent, commit } if sent.is_empty() => {
            format!(", no entries after {previous}; commit {commit}")
        }
        Body::Append { previous, entries: sent, commit } => {
            format!(", after {previous}: {}; commit {commit}", entries(sent))
        }
        Body::Appended { upto: 0 } => ", term update only".into(),
        Body::Appended { upto } => format!(", matches up to {upto}"),
        Body::Refused { previous: 0, hint } if message.term == 0 => {
            format!(" (commit hint only): {hint} is committed")
        }
        Body::Refused { previous: 0, .. } => " (receipt only)".to_owned(),
        Body::Refused { previous, hint } => {
            format!(", no match at {previous}; may match at {hint}")
        }
        Body::Heartbeat { commit, context } => format!(", commit {commit}{}", names.round(context)),
        Body::HeartbeatAck { context } => names.round(context),
        Body::InstallSnapshot { snapshot } => format!(", snapshot at {}", snapshot.position),
        Body::Propose { proposals } => {
            let proposals: Vec<String> =
                proposals.iter().map(|(_, data)| crate::display::command(data)).collect();
            format!(", {}", proposals.join(", "))
        }
        Body::ReadIndex { context } => names.round(context),
        Body::ReadIndexReady { context, index } => match polled_context(context) {
            Some(polled) if *index == 0 => format!("{}, poll response", names.round(&polled)),
            Some(polled) => {
                format!("{}, poll response with read index {index}", names.round(&polled))
            }
            None => format!("{}, read index {index}", names.round(context)),
        },
        Body::TransferLeadership { to } => format!(", to {to}"),
        Body::TimeoutNow => String::new(),
    };
    let name = name(&message.body);
    // Some messages carry no term.
    if message.term == 0 {
        format!("{name}{details}")
    } else {
        format!("{name} term {}{details}", message.term)
    }
}

/// The request's context, if `context` belongs to a poll response. A request's own context can also
/// end in `?`.
fn polled_context(context: &Bytes) -> Option<Bytes> {
    (context.get(CONTEXT_BYTES..)? == b"?").then(|| context.slice(..CONTEXT_BYTES))
}

/// Contexts, numbered in the order in which they were first printed: rounds 1, 2, …
#[derive(Clone, Default)]
pub struct ContextNames {
    contexts: Vec<Bytes>,
}

impl ContextNames {
    fn round(&mut self, context: &Bytes) -> String {
        if context.is_empty() {
            return String::new();
        }
        let at = self.contexts.iter().position(|known| known == context).unwrap_or_else(|| {
            self.contexts.push(context.clone());
            self.contexts.len() - 1
        });
        format!(", round {}", at + 1)
    }
}
