//! Builds the reply to a range, a deletion or a transaction: complete if all of its keys have been read, otherwise streamed.

use super::encoding::KvResponse;
use super::streamed::{BegunAnswer, PartialResponse};
use crate::budget::BudgetShare;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::responses::AnswerPermit;
use crate::listen::limits::too_long;
use crate::shared::workers::make;
use keyspace::Answer;
use tonic::Status;

/// Maximum number of keys that are converted on the connection's thread.
const INLINE_KEYS_MAX: usize = 4_096;
/// Minimum size of a response that is encoded on another thread.
const OFFLOAD_BYTES: usize = 1 << 20;

/// The reply to a unary call.
pub(crate) enum Reply {
    /// A message with its gRPC prefix, and its reservation if it is large.
    Complete(Vec<u8>, Option<BudgetShare>),
    /// A response that the transport must stream.
    Partial(Box<PartialResponse>),
}

impl Reply {
    pub(crate) async fn with_keys(
        ctx: &ClientServiceContext,
        (answer, reservation, rest): BegunAnswer,
        permit: AnswerPermit,
    ) -> Result<Reply, Status> {
        if let Some(rest) = rest {
            return Ok(Reply::Partial(Box::new(PartialResponse { first: answer, rest })));
        }
        let keys = match &answer {
            Answer::Range(range) => range.kvs.len(),
            Answer::DeleteRange(deletion) => deletion.prev_kvs.len(),
            _ => 0,
        };
        // The closures own the permit and the reservations, because they run to completion even if the client disconnects. Offloading
        // is boxed to keep this future small.
        let header = ctx.header();
        let convert = move || KvResponse::new(header, answer).map(|response| (response, permit, reservation));
        let (response, permit, reservation) =
            if keys > INLINE_KEYS_MAX { Box::pin(make(true, convert)).await } else { convert() }?;
        let bytes = response.encoded_len();
        let share = ctx.meter.reserve(&permit, bytes);
        drop(reservation);
        u32::try_from(bytes).map_err(|_| too_long())?;
        let encode = move || (Reply::Complete(response.framed(), share), permit);
        let (reply, _) = if bytes >= OFFLOAD_BYTES { Box::pin(make(true, encode)).await } else { encode() };
        Ok(reply)
    }
}
