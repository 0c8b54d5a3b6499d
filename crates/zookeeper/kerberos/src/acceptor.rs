//! The server side of a Kerberos login (RFC 4752 §3.2; Java: `GssKrb5Server`). It needs keys, but no KDC.

use crate::library::{Context, CredentialUsage, Library};
use crate::{Fault, KeytabPathAndPrincipal, NO_LAYER, TOKEN_BYTES_MAX, behind_layers};

/// Accepts tickets for one principal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acceptor(pub KeytabPathAndPrincipal);

/// The server's state of a login in progress.
pub struct ServerHandshake {
    context: Context,
    caller: String,
    /// Whether the layers were offered already.
    has_offered: bool,
}

/// The result of processing one token from the client.
pub enum HandshakeStep {
    /// The caller is sent this, and its answer is the next step.
    Asks(ServerHandshake, Vec<u8>),
    /// The login is complete.
    Authenticated(Authenticated),
}

/// The identity of an authenticated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authenticated {
    /// The client's principal, as the KDC certifies it.
    pub principal: String,
    /// Whether the client asks to act as a different identity. That claim is not verified.
    pub claims_another: bool,
}

impl Acceptor {
    /// Takes a caller's next token; the first one, if nothing has `begun`.
    pub fn step(&self, begun: Option<ServerHandshake>, token: &[u8]) -> Result<HandshakeStep, Fault> {
        Acceptor::check_length(token)?;
        match begun {
            None => self.on_ticket(token),
            Some(called) if called.has_offered => called.on_choice(token),
            Some(called) if token.is_empty() => called.offer(),
            Some(_) => Err(Fault::Said("it sends a token where it should send an empty one")),
        }
    }

    /// Refuses a token that is too long to be worth a [step](Acceptor::step). It waits for nothing.
    pub fn check_length(token: &[u8]) -> Result<(), Fault> {
        if token.len() > TOKEN_BYTES_MAX { Err(Fault::Said("its token is longer than any ticket")) } else { Ok(()) }
    }

    fn on_ticket(&self, token: &[u8]) -> Result<HandshakeStep, Fault> {
        if token.is_empty() {
            return Err(Fault::Said("it shows no ticket: it should log in with Kerberos (GSSAPI), not with DIGEST-MD5"));
        }
        let (library, principal) = (Library::get()?, self.0.principal());
        let own = library
            .name(principal)
            .and_then(|name| library.credential(Some(&name), CredentialUsage::Accept, &[(c"keytab", &self.0.keytab())]));
        let (own, _) = own.map_err(Fault::refused(format!("this server has no key of {principal}")))?;
        let mut context = library.context();
        let refused = || Fault::refused(format!("it shows no good ticket for {principal}"));
        let (proof, caller) = context.accept(&own, token).map_err(refused())?;
        // Kerberos needs one token. The library asks for another where the first one is for a variant of it.
        let caller = caller.ok_or(Fault::Said("its first token is no ticket"))?.text().map_err(refused())?;
        let called = ServerHandshake { context, caller, has_offered: false };
        if proof.is_empty() { called.offer() } else { Ok(HandshakeStep::Asks(called, proof)) }
    }
}

impl ServerHandshake {
    fn offer(mut self) -> Result<HandshakeStep, Fault> {
        let offer = self.context.wrap(&NO_LAYER).map_err(Fault::refused("this server cannot sign"))?;
        Ok(HandshakeStep::Asks(ServerHandshake { has_offered: true, ..self }, offer))
    }

    fn on_choice(mut self, token: &[u8]) -> Result<HandshakeStep, Fault> {
        let choice =
            self.context.unwrap(token).map_err(Fault::refused(format!("its last token is not signed by {}", self.caller)))?;
        let claimed = behind_layers(&choice)?;
        let claims_another = !claimed.is_empty() && claimed != self.caller.as_bytes();
        Ok(HandshakeStep::Authenticated(Authenticated { principal: self.caller, claims_another }))
    }
}
