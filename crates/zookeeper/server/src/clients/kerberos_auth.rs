//! Kerberos logins of clients. Tokens are verified on other threads while their connections wait.

use super::Clients;
use crate::blocking_pool::BlockingPool;
use kerberos::{Acceptor, HandshakeStep, NameRules, Principal, ServerHandshake};
use runtime::task::spawn_local;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use zookeeper_member::{ConnectionId, KerberosOutcome};

/// Maximum number of tokens verified concurrently.
const THREADS: usize = 2;

/// Kerberos logins in progress.
#[derive(Default)]
pub(super) struct KerberosLogins {
    begun: RefCell<HashMap<ConnectionId, ServerHandshake>>,
    /// Pending verification tasks, at most one per connection.
    judging: RefCell<HashMap<ConnectionId, AbortHandle>>,
    /// Notified when there are tokens to verify.
    pub(super) arrived: Notify,
}

impl KerberosLogins {
    /// Aborts the connection's login, and cancels the verification of a queued token.
    pub(super) fn forget(&self, id: ConnectionId) {
        self.begun.borrow_mut().remove(&id);
        if let Some(task) = self.judging.borrow_mut().remove(&id) {
            task.abort();
        }
    }
}

/// Dispatches tokens for verification until the server stops.
pub(super) async fn attend(clients: Rc<Clients>) {
    let pool = BlockingPool::new(THREADS);
    loop {
        clients.tickets.arrived.notified().await;
        for (id, token) in clients.tell(|connections| connections.take_tokens()) {
            if let Err(fault) = Acceptor::check_length(&token) {
                clients.tickets.forget(id);
                clients.look(|connections, view| connections.judged(view, id, KerberosOutcome::Refused(fault.to_string())));
            } else if clients.lines.borrow().get(id).is_some() {
                // Queue a copy to avoid retaining the frame, which may be much larger than the token.
                let task = spawn_local(clients.core.panic_watch.task(judge(clients.clone(), pool.clone(), id, token.to_vec())));
                clients.tickets.judging.borrow_mut().insert(id, task.abort_handle());
            }
        }
    }
}

async fn judge(clients: Rc<Clients>, pool: BlockingPool, id: ConnectionId, token: Vec<u8>) {
    let kerberos = clients.core.config().client_kerberos.as_ref().expect("tokens arrive only if Kerberos is configured");
    let (acceptor, begun) = (kerberos.acceptor.clone(), clients.tickets.begun.borrow_mut().remove(&id));
    let verdict = match pool.run(move || acceptor.step(begun, &token)).await {
        Ok(Ok(HandshakeStep::Asks(called, token))) => {
            clients.tickets.begun.borrow_mut().insert(id, called);
            KerberosOutcome::Asks(token)
        }
        Ok(Ok(HandshakeStep::Authenticated(proven))) => {
            match name(&kerberos.rules, kerberos.removes_host, kerberos.removes_realm, &proven.principal) {
                Some(name) => KerberosOutcome::Proven(name),
                None => KerberosOutcome::Refused(format!("invalid principal {}: expected NAME@REALM or NAME/HOST@REALM", proven.principal)),
            }
        }
        Ok(Err(fault)) => KerberosOutcome::Refused(fault.to_string()),
        Err(error) => KerberosOutcome::Refused(format!("failed to verify the token: {error}")),
    };
    clients.tickets.judging.borrow_mut().remove(&id);
    clients.look(|connections, view| connections.judged(view, id, verdict));
}

/// Maps a principal to its authorization id (Java: `SaslServerCallbackHandler.handleAuthorizeCallback`).
///
/// If no rule matches, Java trusts the name that the client claims. We always use the full principal, which is what honest
/// clients claim.
fn name(rules: &NameRules, removes_host: bool, removes_realm: bool, whole: &str) -> Option<String> {
    let principal = Principal::parse(whole)?;
    let Some(short) = rules.short_name(principal) else { return Some(whole.to_owned()) };
    let host = principal.host.filter(|_| !removes_host).map(|host| format!("/{host}")).unwrap_or_default();
    Some(if removes_realm { format!("{short}{host}") } else { format!("{short}{host}@{}", principal.realm) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_realm_are_removed_only_where_a_rule_fits() {
        let rules = NameRules::parse("DEFAULT", "HOME".to_owned()).expect("valid rule");
        for (host, realm, known) in [(false, false, "a/h@HOME"), (true, false, "a@HOME"), (false, true, "a/h"), (true, true, "a")]
        {
            assert_eq!(name(&rules, host, realm, "a/h@HOME").as_deref(), Some(known));
            assert_eq!(name(&rules, host, realm, "a/h@FAR").as_deref(), Some("a/h@FAR"));
        }
    }
}
