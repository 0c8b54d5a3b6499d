//! The client side of a Kerberos login (RFC 4752 §3.1; Java: `GssKrb5Client`).

use crate::library::{Context, Credential, CredentialUsage, Library, Name};
use crate::names::whole;
use crate::{Fault, KeytabPathAndPrincipal, NO_LAYER, behind_layers};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

const NO_KEYS: &str = "MEMORY:quorate-no-keys";

/// Gets service tickets. It tries the ticket cache first, then the keytab (Java: `Krb5LoginModule`, in the same order).
#[derive(Debug)]
pub struct Initiator {
    cache: Option<ExternalTicketCache>,
    keys: Option<KeytabPathAndPrincipal>,
    /// Name of the in-memory cache for tickets obtained with the keytab. Locked while the library may refill the cache.
    memory: Mutex<String>,
}

/// A ticket cache that another program, such as `kinit`, fills and renews. It is read for each login.
#[derive(Debug)]
struct ExternalTicketCache {
    /// `None`: the user's default cache.
    place: Option<String>,
    /// `None`: the principal found in the cache.
    principal: Option<String>,
}

/// Client-side state of a handshake in progress.
pub struct ClientHandshake {
    context: Context,
    own: Credential,
    target: Name,
    /// Whether the server has proved that it holds the service key.
    is_trusted: bool,
}

impl Initiator {
    /// Creates an initiator that uses only a keytab.
    pub fn with_keys(keys: KeytabPathAndPrincipal) -> Initiator {
        Initiator { cache: None, keys: Some(keys), memory: Mutex::new(new_memory()) }
    }

    /// Creates an initiator that tries a ticket cache first.
    pub fn with_cache(
        place: Option<&str>,
        principal: Option<&str>,
        keys: Option<KeytabPathAndPrincipal>,
    ) -> Result<Initiator, Fault> {
        let library = Library::get()?;
        let principal = principal.map(|principal| whole(library, principal)).transpose()?;
        let cache = Some(ExternalTicketCache { place: place.map(str::to_owned), principal });
        Ok(Initiator { cache, keys, memory: Mutex::new(new_memory()) })
    }

    /// Returns the client principal, unless it depends on the contents of the cache.
    pub fn principal(&self) -> Option<&str> {
        self.keys.as_ref().map(KeytabPathAndPrincipal::principal).or_else(|| self.cache.as_ref()?.principal.as_deref())
    }

    /// Returns the error that a login would fail with now, if it can be determined without the KDC.
    pub fn lacks(&self) -> Option<Fault> {
        let cache = self.cache.as_ref().filter(|_| self.keys.is_none())?;
        Library::get().and_then(|library| cache.credential(library)).err()
    }

    /// Starts a handshake with `service` and returns the first token. May block on the KDC.
    ///
    /// The service's realm defaults to the client's (Java: `SecurityUtils.createSaslClient`).
    pub fn call(&self, service: &str) -> Result<(ClientHandshake, Vec<u8>), Fault> {
        let library = Library::get()?;
        let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        let own = match (self.cache.as_ref().map(|cache| cache.credential(library)), &self.keys) {
            (Some(Ok(own)), _) => own,
            (Some(Err(fault)), None) => return Err(fault),
            (_, Some(keys)) => by_keys(library, keys, &mut memory)?,
            (None, None) => unreachable!("every constructor sets a cache or a keytab"),
        };
        let service = match self.principal().and_then(|own| own.rsplit_once('@')) {
            Some((_, realm)) if !service.contains('@') => format!("{service}@{realm}"),
            _ => service.to_owned(),
        };
        let refused = || Fault::refused(format!("failed to obtain a ticket for {service}"));
        let (target, mut context) = (library.name(&service).map_err(refused())?, library.context());
        let (token, is_trusted) = context.initiate(&own, &target, &[]).map_err(refused())?;
        Ok((ClientHandshake { context, own, target, is_trusted }, token))
    }
}

impl ExternalTicketCache {
    fn credential(&self, library: Library) -> Result<Credential, Fault> {
        let place = self.place.as_deref();
        let refused = || Fault::refused(format!("no valid ticket in {} (run kinit)", place.unwrap_or("the default ticket cache")));
        let name = self.principal.as_ref().map(|principal| library.name(principal)).transpose().map_err(refused())?;
        let store = place.map(|place| (c"ccache", place));
        match library.credential(name.as_ref(), CredentialUsage::Initiate, store.as_slice()).map_err(refused())? {
            (_, 0) => Err(refused()("the ticket has expired".to_owned())),
            (own, _) => Ok(own),
        }
    }
}

/// Returns the cached ticket, or obtains a new one with the keytab if it has expired. This avoids a renewal thread (Java:
/// `Login`).
fn by_keys(library: Library, keys: &KeytabPathAndPrincipal, memory: &mut String) -> Result<Credential, Fault> {
    let refused = || Fault::refused(format!("failed to obtain a ticket for {} with its keytab", keys.principal()));
    let name = library.name(keys.principal()).map_err(refused())?;
    // Pass an empty keytab. Given keys, the library would block on the KDC after half of the ticket's lifetime; given no keytab,
    // it would use the user's.
    if let Ok((own, 1..)) =
        library.credential(Some(&name), CredentialUsage::Initiate, &[(c"client_keytab", NO_KEYS), (c"ccache", memory)])
    {
        return Ok(own);
    }
    let acquire = |memory: &str| {
        library
            .credential(Some(&name), CredentialUsage::Initiate, &[(c"client_keytab", &keys.keytab()), (c"ccache", memory)])
            .map_err(refused())
    };
    match acquire(memory)? {
        // The ticket has expired. With the same cache, the library would retry only twice a minute and hide the cause of a
        // failure.
        (_, 0) => {
            *memory = new_memory();
            Ok(acquire(memory)?.0)
        }
        (own, _) => Ok(own),
    }
}

fn new_memory() -> String {
    static MADE: AtomicU64 = AtomicU64::new(0);
    format!("MEMORY:quorate-{}", MADE.fetch_add(1, Ordering::Relaxed))
}

impl ClientHandshake {
    /// Processes a token from the server. Returns the handshake, if more steps remain, and the response token. Never blocks.
    pub fn step(mut self, token: &[u8]) -> Result<(Option<ClientHandshake>, Vec<u8>), Fault> {
        let refused = || Fault::refused("the server failed to prove that it holds the service key");
        if !self.is_trusted {
            let (answer, is_trusted) = self.context.initiate(&self.own, &self.target, token).map_err(refused())?;
            return Ok((Some(ClientHandshake { is_trusted, ..self }), answer));
        }
        behind_layers(&self.context.unwrap(token).map_err(refused())?)?;
        // No authorization identity follows: the client acts as its own principal.
        Ok((None, self.context.wrap(&NO_LAYER).map_err(Fault::refused("failed to sign the security layer choice"))?))
    }
}
