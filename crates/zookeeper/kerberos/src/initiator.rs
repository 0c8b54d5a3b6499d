//! The client side of a Kerberos login (RFC 4752 §3.1; Java: `GssKrb5Client`).

use crate::library::{Context, Credential, CredentialUsage, Library, Name};
use crate::names::whole;
use crate::{Fault, KeytabPathAndPrincipal, NO_LAYER, behind_layers};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

/// A keytab that is empty.
const NO_KEYS: &str = "MEMORY:quorate-no-keys";

/// Gets service tickets. It tries the ticket cache first, then the keytab (Java: `Krb5LoginModule`, in the same order).
#[derive(Debug)]
pub struct Initiator {
    cache: Option<ExternalTicketCache>,
    keys: Option<KeytabPathAndPrincipal>,
    /// A cache in memory, for tickets that were fetched with the keytab. Locked while the library may fill it anew.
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

/// The client's state of a login in progress.
pub struct ClientHandshake {
    context: Context,
    own: Credential,
    target: Name,
    /// Whether the other side has shown that it has the service's key.
    is_trusted: bool,
}

impl Initiator {
    /// One that has keys.
    pub fn with_keys(keys: KeytabPathAndPrincipal) -> Initiator {
        Initiator { cache: None, keys: Some(keys), memory: Mutex::new(new_memory()) }
    }

    /// One that looks into a cache first.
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

    /// Who it is, if that does not depend on what is in a cache.
    pub fn principal(&self) -> Option<&str> {
        self.keys.as_ref().map(KeytabPathAndPrincipal::principal).or_else(|| self.cache.as_ref()?.principal.as_deref())
    }

    /// Why it could not log in now, as far as that is known without the KDC.
    pub fn lacks(&self) -> Option<Fault> {
        let cache = self.cache.as_ref().filter(|_| self.keys.is_none())?;
        Library::get().and_then(|library| cache.credential(library)).err()
    }

    /// Begins a login at `service`, and returns the first token. It may wait for the KDC.
    ///
    /// A service without a realm is in the caller's (Java: `SecurityUtils.createSaslClient`).
    pub fn call(&self, service: &str) -> Result<(ClientHandshake, Vec<u8>), Fault> {
        let library = Library::get()?;
        let mut memory = self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        let own = match (self.cache.as_ref().map(|cache| cache.credential(library)), &self.keys) {
            (Some(Ok(own)), _) => own,
            (Some(Err(fault)), None) => return Err(fault),
            (_, Some(keys)) => by_keys(library, keys, &mut memory)?,
            (None, None) => unreachable!("both constructors set one"),
        };
        let service = match self.principal().and_then(|own| own.rsplit_once('@')) {
            Some((_, realm)) if !service.contains('@') => format!("{service}@{realm}"),
            _ => service.to_owned(),
        };
        let refused = || Fault::refused(format!("there is no ticket for {service}"));
        let (target, mut context) = (library.name(&service).map_err(refused())?, library.context());
        let (token, is_trusted) = context.initiate(&own, &target, &[]).map_err(refused())?;
        Ok((ClientHandshake { context, own, target, is_trusted }, token))
    }
}

impl ExternalTicketCache {
    fn credential(&self, library: Library) -> Result<Credential, Fault> {
        let place = self.place.as_deref();
        let refused = || Fault::refused(format!("kinit should keep a ticket in {}", place.unwrap_or("the default ticket cache")));
        let name = self.principal.as_ref().map(|principal| library.name(principal)).transpose().map_err(refused())?;
        let store = place.map(|place| (c"ccache", place));
        match library.credential(name.as_ref(), CredentialUsage::Initiate, store.as_slice()).map_err(refused())? {
            (_, 0) => Err(refused()("its ticket has expired".to_owned())),
            (own, _) => Ok(own),
        }
    }
}

/// The ticket that the keys have brought, or a new one once it has expired. So nothing has to run in between (Java: the thread of `Login`).
fn by_keys(library: Library, keys: &KeytabPathAndPrincipal, memory: &mut String) -> Result<Credential, Fault> {
    let refused = || Fault::refused(format!("{} gets no ticket with its keytab", keys.principal()));
    let name = library.name(keys.principal()).map_err(refused())?;
    // With keys at hand the library would ask the KDC after half of a ticket's time, and wait for it. With none named it takes the user's.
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
        // The ticket has expired. For this cache the library would ask only twice a minute, and hide why it gets no new one.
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
    /// Answers a token of the other side. The login is handed back while there is more to answer. It waits for nothing.
    pub fn step(mut self, token: &[u8]) -> Result<(Option<ClientHandshake>, Vec<u8>), Fault> {
        let refused = || Fault::refused("it does not show that it has the service's key");
        if !self.is_trusted {
            let (answer, is_trusted) = self.context.initiate(&self.own, &self.target, token).map_err(refused())?;
            return Ok((Some(ClientHandshake { is_trusted, ..self }), answer));
        }
        behind_layers(&self.context.unwrap(token).map_err(refused())?)?;
        // With no name behind it: the caller acts as who it is.
        Ok((None, self.context.wrap(&NO_LAYER).map_err(Fault::refused("this server cannot sign"))?))
    }
}
