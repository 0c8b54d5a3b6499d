//! Builds the reply to a range or a write: complete if all of its keys have been read,
//! otherwise streamed.

use super::encoding::KvResponse;
use super::streamed::{PartialResponse, StartedResponse, try_reserve_response};
use crate::budget::Reservation;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::response_too_large;
use crate::request_log::progress;
use crate::shared::workers::offload_if;
use keyspace::KeyspaceResponse;
use tokio::task::coop::consume_budget;
use tonic::Status;

/// Maximum number of keys that are converted on the connection's thread.
const INLINE_KEYS_MAX: usize = 4_096;
/// Minimum size of a response that is encoded on another thread.
const OFFLOAD_BYTES: usize = 1 << 20;
/// Response bytes per unit of tokio's budget for one poll of a task, which has 128.
const BUDGET_UNIT_BYTES: usize = 8 << 10;

/// The reply to a unary call.
pub(crate) enum Reply {
    /// A message with its gRPC prefix, and its reservation if it contains keys.
    Complete(Vec<u8>, Option<Reservation>),
    /// A response that the transport must stream.
    Partial(Box<PartialResponse>),
}

impl Reply {
    pub(crate) async fn with_keys(
        ctx: &ClientServiceContext,
        (result, reservation, rest): StartedResponse,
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
        // The closures own the reservation, because they run to completion even if the client
        // disconnects. Offloading is boxed to keep this future small.
        let header = ctx.header();
        let reservation = match reservation
            .or_else(|| try_reserve_response(&ctx.budgets.responses, result.bytes()))
        {
            Some(reservation) => reservation,
            None => ctx.budgets.responses.reserve(result.bytes()).await,
        };
        let convert =
            move || KvResponse::new(header, result).map(|response| (response, reservation));
        let (response, mut reservation) = if keys > INLINE_KEYS_MAX {
            Box::pin(offload_if(true, convert)).await
        } else {
            convert()
        }?;

        let bytes = response.encoded_len();
        reservation.resize(bytes);
        u32::try_from(bytes).map_err(|_| response_too_large())?;

        // A connection with many large responses must yield its thread between them.
        for _ in 0..bytes.min(OFFLOAD_BYTES) / BUDGET_UNIT_BYTES {
            consume_budget().await;
        }
        let encode = move || Reply::Complete(response.framed(), Some(reservation));
        Ok(if bytes >= OFFLOAD_BYTES { Box::pin(offload_if(true, encode)).await } else { encode() })
    }
}
