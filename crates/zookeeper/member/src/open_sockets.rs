//! The limits on the number of connections.

use crate::{ConnectionEventKind, Settings};
use alloc::collections::BTreeMap;
use core::net::IpAddr;

/// The number of open sockets, in total and per address. It includes those on which the server has
/// already hung up.
#[derive(Default)]
pub(crate) struct OpenSockets {
    count: usize,
    per_address: BTreeMap<IpAddr, usize>,
}

impl OpenSockets {
    /// Counts a new socket, or returns the limit that rejects it.
    pub(crate) fn admit(
        &mut self,
        host: IpAddr,
        settings: &Settings,
    ) -> Result<(), ConnectionEventKind> {
        if self.is_full(settings) {
            return Err(ConnectionEventKind::TooManyConnections {
                limit: settings.connections_max,
            });
        }
        let limit = settings.connections_per_address_max;
        if limit > 0 && self.per_address.get(&host).is_some_and(|&count| count >= limit) {
            return Err(ConnectionEventKind::TooManyFromAddress { limit });
        }
        *self.per_address.entry(host).or_default() += 1;
        self.count += 1;
        Ok(())
    }

    pub(crate) fn is_full(&self, settings: &Settings) -> bool {
        self.count >= settings.connections_max
    }

    pub(crate) fn release(&mut self, host: IpAddr) {
        self.count -= 1;
        if let Some(count) = self.per_address.get_mut(&host) {
            *count -= 1;
            if *count == 0 {
                self.per_address.remove(&host);
            }
        }
    }
}
