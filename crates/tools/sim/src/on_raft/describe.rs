//! Formats Raft messages for the trace.

use raft::{Body, Message};

pub(super) fn describe_message(message: &Message) -> String {
    let term = message.term;
    match &message.body {
        Body::RequestPreVote { last } => {
            format!("pre-vote request (term {term}, last entry {last})")
        }
        Body::PreVote { granted } => {
            format!(
                "pre-vote response: {} ({}granted in term {term})",
                yes_or_no(*granted),
                negation(*granted)
            )
        }
        Body::RequestVote { last, transfer } => {
            format!(
                "vote request (term {term}, last entry {last}){}",
                if *transfer { " for leadership transfer" } else { "" }
            )
        }
        Body::Vote { granted } => {
            format!(
                "vote response: {} ({}granted in term {term})",
                yes_or_no(*granted),
                negation(*granted)
            )
        }
        Body::Append { previous, entries, commit } => match (entries.first(), entries.last()) {
            (Some(first), Some(last)) => {
                format!(
                    "append {}..{} after {previous} (term {term}, commit {commit})",
                    first.position, last.position
                )
            }
            _ => format!("empty append after {previous} (term {term}, commit {commit})"),
        },
        Body::Appended { upto } => format!("append accepted up to {upto} (term {term})"),
        Body::Refused { previous: 0, .. } if term > 0 => format!("append received (term {term})"),
        Body::Refused { previous, hint } => {
            format!("append after {previous} rejected, hint {hint} (term {term})")
        }
        Body::Heartbeat { commit, context } => {
            format!("heartbeat (term {term}, commit {commit}){}", context_suffix(context))
        }
        Body::HeartbeatAck { context } if term == 0 => {
            format!("report {}", String::from_utf8_lossy(context))
        }
        Body::HeartbeatAck { context } => {
            format!("heartbeat response (term {term}){}", context_suffix(context))
        }
        Body::InstallSnapshot { snapshot } => {
            format!("install snapshot at {} (term {term})", snapshot.position)
        }
        Body::Propose { proposals } => format!("forward {} proposals", proposals.len()),
        Body::ReadIndex { context } => format!("read index request{}", context_suffix(context)),
        Body::ReadIndexReady { context, index } => {
            format!("read index response: {index}{}", context_suffix(context))
        }
        Body::TransferLeadership { to } => format!("transfer leadership to m{to}"),
        Body::TimeoutNow => format!("TimeoutNow (term {term})"),
    }
}

fn yes_or_no(granted: bool) -> &'static str {
    if granted { "yes" } else { "no" }
}

fn negation(granted: bool) -> &'static str {
    if granted { "" } else { "not " }
}

fn context_suffix(context: &[u8]) -> String {
    if context.is_empty() {
        String::new()
    } else {
        format!(" [{}]", context.iter().map(|byte| format!("{byte:02x}")).collect::<String>())
    }
}
