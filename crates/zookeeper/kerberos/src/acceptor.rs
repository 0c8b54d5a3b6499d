//! The server side of a Kerberos login (RFC 4752 §3.2; Java: `GssKrb5Server`). It needs keys, but no KDC.

use crate::library::{Context, CredentialUsage, Library};
use crate::{Fault, KeytabPathAndPrincipal, NO_LAYER, TOKEN_BYTES_MAX, behind_layers};

/// Accepts tickets for one principal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Acceptor(pub KeytabPathAndPrincipal);

/// Server-side state of a handshake in progress.
pub struct ServerHandshake {
    context: Context,
    caller: String,
    /// Whether the security layer offer has been sent.
    has_offered: bool,
}

/// The result of processing one token from the client.
pub enum HandshakeStep {
    /// A challenge for the client. Pass its response to the next step.
    Asks(ServerHandshake, Vec<u8>),
    /// The handshake is complete.
    Authenticated(Authenticated),
}

/// The identity of an authenticated client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Authenticated {
    /// The client's principal, as certified by the KDC.
    pub principal: String,
    /// Whether the client requested a different authorization identity. That identity is not verified.
    pub claims_another: bool,
}

impl Acceptor {
    /// Processes the client's next token. `state` is `None` for the first token.
    pub fn step(&self, begun: Option<ServerHandshake>, token: &[u8]) -> Result<HandshakeStep, Fault> {
        Acceptor::check_length(token)?;
        match begun {
            None => self.on_ticket(token),
            Some(called) if called.has_offered => called.on_choice(token),
            Some(called) if token.is_empty() => called.offer(),
            Some(_) => Err(Fault::Said("expected an empty token from the client")),
        }
    }

    /// Rejects an oversized token before it reaches [`Acceptor::step`]. Never blocks.
    pub fn check_length(token: &[u8]) -> Result<(), Fault> {
        if token.len() > TOKEN_BYTES_MAX { Err(Fault::Said("the token exceeds the maximum ticket size")) } else { Ok(()) }
    }

    fn on_ticket(&self, token: &[u8]) -> Result<HandshakeStep, Fault> {
        if token.is_empty() {
            return Err(Fault::Said("no ticket presented: the client must authenticate with Kerberos (GSSAPI), not DIGEST-MD5"));
        }
        let (library, principal) = (Library::get()?, self.0.principal());
        let own = library
            .name(principal)
            .and_then(|name| library.credential(Some(&name), CredentialUsage::Accept, &[(c"keytab", &self.0.keytab())]));
        let (own, _) = own.map_err(Fault::refused(format!("this server has no key for {principal}")))?;
        let mut context = library.context();
        let refused = || Fault::refused(format!("invalid ticket for {principal}"));
        let (proof, caller) = context.accept(&own, token).map_err(refused())?;
        // Kerberos needs only one token. The library requests another if the first is for a variant of the mechanism.
        let caller = caller.ok_or(Fault::Said("the first token is not a Kerberos ticket"))?.text().map_err(refused())?;
        let called = ServerHandshake { context, caller, has_offered: false };
        if proof.is_empty() { called.offer() } else { Ok(HandshakeStep::Asks(called, proof)) }
    }
}

impl ServerHandshake {
    fn offer(mut self) -> Result<HandshakeStep, Fault> {
        let offer = self.context.wrap(&NO_LAYER).map_err(Fault::refused("failed to sign the security layer offer"))?;
        Ok(HandshakeStep::Asks(ServerHandshake { has_offered: true, ..self }, offer))
    }

    fn on_choice(mut self, token: &[u8]) -> Result<HandshakeStep, Fault> {
        let choice =
            self.context.unwrap(token).map_err(Fault::refused(format!("the final token is not signed by {}", self.caller)))?;
        let claimed = behind_layers(&choice)?;
        let claims_another = !claimed.is_empty() && claimed != self.caller.as_bytes();
        Ok(HandshakeStep::Authenticated(Authenticated { principal: self.caller, claims_another }))
    }
}
