//! Builds the reply to a range, a deletion or a transaction: complete if all of its keys have been read, otherwise streamed.

use super::encoding::KvResponse;
use super::streamed::{PartialResponse, StartedResponse};
use crate::budget::BudgetReservation;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::response_too_large;
use crate::listen::limits::responses::ResponsePermit;
use crate::request_log::progress;
use crate::shared::workers::offload_if;
use keyspace::KeyspaceResponse;
use tonic::Status;

/// Maximum number of keys that are converted on the connection's thread.
const INLINE_KEYS_MAX: usize = 4_096;
/// Minimum size of a response that is encoded on another thread.
const OFFLOAD_BYTES: usize = 1 << 20;

/// The reply to a unary call.
pub(crate) enum Reply {
    /// A message with its gRPC prefix, and its reservation if it is large.
    Complete(Vec<u8>, Option<BudgetReservation>),
    /// A response that the transport must stream.
    Partial(Box<PartialResponse>),
}

impl Reply {
    pub(crate) async fn with_keys(
        ctx: &ClientServiceContext,
        (result, reservation, rest): StartedResponse,
        permit: ResponsePermit,
    ) -> Result<Reply, Status> {
        progress::with(|progress| match &result {
            KeyspaceResponse::Range(range) => progress.count = range.count,
            KeyspaceResponse::DeleteRange(deletion) => progress.count = deletion.deleted,
            KeyspaceResponse::Txn(txn) => progress.count = txn.responses.len() as i64,
            _ => {}
        });
        if let Some(rest) = rest {
            return Ok(Reply::Partial(Box::new(PartialResponse { first: result, rest })));
        }
        let keys = match &result {
            KeyspaceResponse::Range(range) => range.kvs.len(),
            KeyspaceResponse::DeleteRange(deletion) => deletion.prev_kvs.len(),
            _ => 0,
        };
        // The closures own the permit and the reservations, because they run to completion even if the client disconnects. Offloading
        // is boxed to keep this future small.
        let header = ctx.header();
        let convert = move || KvResponse::new(header, result).map(|response| (response, permit, reservation));
        let (response, permit, reservation) =
            if keys > INLINE_KEYS_MAX { Box::pin(offload_if(true, convert)).await } else { convert() }?;
        let bytes = response.encoded_len();
        let encoded_reservation = ctx.budgets.reserve(&permit, bytes);
        drop(reservation);
        u32::try_from(bytes).map_err(|_| response_too_large())?;
        let encode = move || (Reply::Complete(response.framed(), encoded_reservation), permit);
        let (reply, _) = if bytes >= OFFLOAD_BYTES { Box::pin(offload_if(true, encode)).await } else { encode() };
        Ok(reply)
    }
}
