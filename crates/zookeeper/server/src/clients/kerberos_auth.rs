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
    handshakes: RefCell<HashMap<ConnectionId, ServerHandshake>>,
    /// Pending verification tasks, at most one per connection.
    verifications: RefCell<HashMap<ConnectionId, AbortHandle>>,
    /// Notified when there are tokens to verify.
    pub(super) tokens_pending: Notify,
}

impl KerberosLogins {
    /// Aborts the connection's login, and cancels the verification of a queued token.
    pub(super) fn cancel(&self, id: ConnectionId) {
        self.handshakes.borrow_mut().remove(&id);
        if let Some(task) = self.verifications.borrow_mut().remove(&id) {
            task.abort();
        }
    }
}

/// Dispatches tokens for verification until the server stops.
pub(super) async fn dispatch_tokens(clients: Rc<Clients>) {
    let pool = BlockingPool::new(THREADS);
    loop {
        clients.kerberos_logins.tokens_pending.notified().await;
        for (id, token) in clients.update_connections(|connections| connections.take_tokens()) {
            if let Err(error) = Acceptor::check_length(&token) {
                clients.kerberos_logins.cancel(id);
                clients.with_view(|connections, view| {
                    connections.on_token_verified(
                        view,
                        id,
                        KerberosOutcome::Rejected(error.to_string()),
                    )
                });
            } else if clients.sockets.borrow().get(id).is_some() {
                // Queue a copy to avoid retaining the frame, which may be much larger than the
                // token.
                let task = spawn_local(clients.core.panic_watch.task(verify_token(
                    clients.clone(),
                    pool.clone(),
                    id,
                    token.to_vec(),
                )));
                clients.kerberos_logins.verifications.borrow_mut().insert(id, task.abort_handle());
            }
        }
    }
}

async fn verify_token(clients: Rc<Clients>, pool: BlockingPool, id: ConnectionId, token: Vec<u8>) {
    let kerberos = clients
        .core
        .config()
        .client_kerberos
        .as_ref()
        .expect("tokens arrive only if Kerberos is configured");
    let acceptor = kerberos.acceptor.clone();
    let handshake = clients.kerberos_logins.handshakes.borrow_mut().remove(&id);
    let outcome = match pool.run(move || acceptor.step(handshake, &token)).await {
        Ok(Ok(HandshakeStep::Challenge(handshake, token))) => {
            clients.kerberos_logins.handshakes.borrow_mut().insert(id, handshake);
            KerberosOutcome::Challenge(token)
        }
        Ok(Ok(HandshakeStep::Authenticated(identity))) => {
            match authorization_id(
                &kerberos.rules,
                kerberos.removes_host,
                kerberos.removes_realm,
                &identity.principal,
            ) {
                Some(name) => KerberosOutcome::Authenticated(name),
                None => KerberosOutcome::Rejected(format!(
                    "invalid principal {}: expected NAME@REALM or NAME/HOST@REALM",
                    identity.principal
                )),
            }
        }
        Ok(Err(error)) => KerberosOutcome::Rejected(error.to_string()),
        Err(error) => KerberosOutcome::Rejected(format!("failed to verify the token: {error}")),
    };
    clients.kerberos_logins.verifications.borrow_mut().remove(&id);
    clients.with_view(|connections, view| connections.on_token_verified(view, id, outcome));
}

/// Maps a principal to its authorization id (Java:
/// `SaslServerCallbackHandler.handleAuthorizeCallback`).
///
/// If no rule matches, Java trusts the name that the client claims. We always use the full
/// principal, which is what honest clients claim.
fn authorization_id(
    rules: &NameRules,
    removes_host: bool,
    removes_realm: bool,
    full_name: &str,
) -> Option<String> {
    let principal = Principal::parse(full_name)?;
    let Some(short) = rules.short_name(principal) else { return Some(full_name.to_owned()) };
    let host = match principal.host {
        Some(host) if !removes_host => format!("/{host}"),
        _ => String::new(),
    };
    Some(if removes_realm {
        format!("{short}{host}")
    } else {
        format!("{short}{host}@{}", principal.realm)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_realm_are_removed_only_if_a_rule_matches() {
        let rules = NameRules::parse("DEFAULT", "HOME".to_owned()).expect("valid rule");
        for (host, realm, expected) in [
            (false, false, "a/h@HOME"),
            (true, false, "a@HOME"),
            (false, true, "a/h"),
            (true, true, "a"),
        ] {
            assert_eq!(
                authorization_id(&rules, host, realm, "a/h@HOME").as_deref(),
                Some(expected)
            );
            assert_eq!(
                authorization_id(&rules, host, realm, "a/h@FAR").as_deref(),
                Some("a/h@FAR")
            );
        }
    }
}
