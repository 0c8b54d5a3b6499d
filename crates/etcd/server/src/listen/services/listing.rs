//! Admits the calls whose response lists a part of the state: a lease's keys, all leases, users,
//! roles or permissions.
//!
//! Their requests are tiny and their responses are built whole. So few are built at a time, and one
//! that has to wait for memory is dropped and built again, like the first keys of a range.

use super::methods::Method;
use crate::listen::limits::Budgets;
use crate::listen::reads::reply::Reply;
use crate::listen::reads::streamed::reserve_response;
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::LeaseTimeToLiveRequest;
use prost::Message;
use tonic::Status;

pub(super) fn is_listing(method: &Method, message: &Bytes) -> bool {
    match method.name.grpc_method {
        "LeaseTimeToLive" => {
            LeaseTimeToLiveRequest::decode(message.clone()).is_ok_and(|request| request.keys)
        }
        "LeaseLeases" | "UserGet" | "UserList" | "RoleGet" | "RoleList" => true,
        _ => false,
    }
}

/// Calls `build`, which must have no effect, until its message is admitted.
pub(super) async fn reply<F: Future<Output = Result<Vec<u8>, Status>>>(
    budgets: &Budgets,
    build: impl Fn() -> F,
) -> Result<Reply, Status> {
    let mut admitted = None;
    loop {
        let slot = budgets.listings.reserve(1).await;
        let message = build().await?;
        let bytes = match reserve_response(&budgets.responses, admitted, message.len()) {
            Ok(reservation) => return Ok(Reply::Complete(message, Some(reservation))),
            Err(bytes) => bytes,
        };
        drop((message, slot));
        admitted = Some(budgets.responses.reserve(bytes).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn unread_listings_stay_within_the_share_of_their_connection() {
        const BYTES: usize = 1 << 20;
        let budgets =
            Budgets::new(&Config { unsent_bytes_max: 16 * BYTES, ..Config::new("m1", "unused") });
        let call = || Box::pin(reply(&budgets, async || Ok(vec![0; BYTES])));
        let unread: Vec<_> = (0..100).filter_map(|_| call().now_or_never()).collect();
        assert!((1..=16).contains(&unread.len()), "{} responses", unread.len());

        let mut waiting = call();
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(unread);
        assert!(waiting.await.is_ok());
    }

    #[tokio::test]
    async fn listings_that_wait_for_the_leader_delay_no_range() {
        let budgets = Budgets::new(&Config::new("m1", "unused"));
        let mut waiting: Vec<_> =
            (0..1000).map(|_| Box::pin(reply(&budgets, std::future::pending))).collect();
        assert!(waiting.iter_mut().all(|call| call.now_or_never().is_none()));
        assert!(budgets.scanners.admits(1) && budgets.readers.admits(1));
    }
}
