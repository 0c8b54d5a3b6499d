//! Clients and members that TLS locks out, now or at their next reconnect.

use super::{Judgement, MemberState, group_by, plural, reports};
use crate::{Kind, Lockout, LockoutCause, Member, Severity};
use std::collections::BTreeSet;

/// Maximum number of clients that a problem names.
const NAMED_MAX: usize = 3;

impl Judgement<'_> {
    pub(super) fn check_lockouts(&mut self) {
        let cluster = self.cluster;
        let all = || {
            reports(cluster).flat_map(|(member, facts)| {
                facts.lockouts.iter().map(move |lockout| (lockout, member))
            })
        };
        let groups =
            group_by(all().map(|(it, member)| ((&it.port, it.is_peer, &it.cause), member)));
        for ((port, is_peer, cause), members) in groups {
            let lockouts: Vec<_> = all()
                .map(|(lockout, _)| lockout)
                .filter(|lockout| lockout.port == *port && lockout.cause == *cause)
                .collect();
            let counts = lockouts.iter().map(|lockout| lockout.count);
            let place = format!("the {port} port of {}", self.names(&members));
            let clients = clients(&lockouts);

            match cause {
                // The side that dials reports a rejected member.
                LockoutCause::Handshakes { reason } if !is_peer => {
                    let hosts = plural(counts.max().unwrap_or(0), "host");
                    let text = format!(
                        "TLS handshakes from {hosts} ({clients}) keep failing at {place}: {reason}"
                    );
                    self.report(Kind::HandshakesFailing, Severity::Warning, &members, text);
                }
                LockoutCause::UntrustedCa { name, id } => {
                    let ca = name.as_ref().map_or_else(
                        || "a self-signed certificate".to_owned(),
                        |name| format!("the CA {name}"),
                    );
                    if is_peer && self.check_peer_issuer(id, &ca, &members) {
                        continue;
                    }
                    let connections =
                        plural(counts.fold(0, u64::saturating_add), "open connection");
                    let text = format!(
                        "{place} no longer trusts {ca}, so {connections} ({clients}) could not \
                         reconnect; trust it again until all have reconnected with new certificates"
                    );
                    self.report(Kind::CaUntrusted, Severity::Warning, &members, text);
                }
                LockoutCause::Handshakes { .. } | LockoutCause::Unknown => {}
            }
        }
    }

    /// A connection between members outlives the replacement of its certificate, so only a member's
    /// current certificate counts. Returns whether the members' reports settle the question.
    fn check_peer_issuer(&mut self, id: &String, ca: &str, reporters: &[&Member]) -> bool {
        let cluster = self.cluster;
        let holders: Vec<_> = reports(cluster)
            .filter(|(_, facts)| facts.peer_issuer_ids.contains(id))
            .map(|(member, _)| member)
            .collect();
        if holders.is_empty() {
            return cluster.members.iter().all(|member| {
                member.facts.as_ref().is_some_and(|facts| !facts.peer_issuer_ids.is_empty())
                    || self.state(member) == MemberState::Down
            });
        }
        let text = format!(
            "{} could not reconnect to {}, where {ca} is no longer trusted; trust it again, or \
             replace the peer certificate",
            self.names(&holders),
            self.names(reporters)
        );
        self.report(Kind::CaUntrusted, Severity::Warning, &holders, text);
        true
    }
}

/// Names the clients, if the caller may see them.
fn clients(lockouts: &[&Lockout]) -> String {
    let names: BTreeSet<_> = lockouts.iter().flat_map(|lockout| &lockout.names).collect();
    let shown: Vec<_> = names.iter().take(NAMED_MAX).map(|name| name.as_str()).collect();
    match names.len() {
        0 => "named in the log".to_owned(),
        1..=NAMED_MAX => shown.join(", "),
        _ => format!("{} and others", shown.join(", ")),
    }
}
