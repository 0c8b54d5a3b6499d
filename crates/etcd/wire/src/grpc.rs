//! A type-erased implementation of gRPC calls, shared by all methods. It handles messages as bytes
//! and leaves encoding to the message types.
//!
//! ```text
//!   HTTP/2 ◀─────────── bytes ──▶ server::CallHandler ◀── message ──▶ a service of `pb`
//!   HTTP/2 ◀─▶ tonic ◀─ bytes ──▶ client::Client      ◀── message ──▶ the caller
//! ```
//!
//! tonic's generated code would be monomorphized for each method and connection type. The server
//! does not use tonic's framing either: its buffers keep the size of a stream's largest message,
//! and cannot be charged to a budget.

pub mod client;
pub mod server;

use bytes::{Buf, BufMut, Bytes};
use prost::DecodeError;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::BoxStream;
use tonic::codegen::tokio_stream::{Stream, StreamExt};

/// Metadata key of a Snapshot request that accepts the member's local state without a quorum. An
/// extension.
pub const SERIALIZABLE_SNAPSHOT: &str = "quorate-serializable";

/// Size of the gRPC message prefix: a compression flag byte and a 4-byte length.
pub const PREFIX_BYTES: usize = 5;

/// Initial buffer size per message. Most messages are smaller, and 100,000 streams may be open.
const BUFFER_BYTES: usize = 512;
/// Bytes of a stream to encode before yielding them to the connection. This is tonic's default.
const YIELD_BYTES: usize = 32 << 10;

/// A gRPC request or response message.
pub trait Message: Send + Sync + 'static {
    /// Decodes a message. Its keys and values are slices of `bytes`.
    fn read(bytes: Bytes) -> Result<Self, DecodeError>
    where
        Self: Sized;

    /// Encodes the message, including its prefix of [`PREFIX_BYTES`].
    fn framed(&self) -> Vec<u8>;

    /// Like [`Message::framed`], without a copy if the message is already encoded.
    fn into_framed(self: Box<Self>) -> Vec<u8> {
        self.framed()
    }
}

/// One or more encoded messages of a response stream, each with its prefix.
#[derive(Debug)]
pub struct FramedMessages(pub Vec<u8>);

impl Message for FramedMessages {
    fn read(bytes: Bytes) -> Result<Self, DecodeError> {
        Ok(FramedMessages([&prefix(bytes.len())[..], &bytes].concat()))
    }

    fn framed(&self) -> Vec<u8> {
        self.0.clone()
    }

    fn into_framed(self: Box<Self>) -> Vec<u8> {
        self.0
    }
}

/// Implements `Message` per type, so that the codec is compiled once, here, instead of in every
/// dependent crate.
macro_rules! messages {
    ($($message:ty),*) => {
        $(impl $crate::grpc::Message for $message {
            fn read(bytes: ::bytes::Bytes) -> Result<Self, ::prost::DecodeError> {
                ::prost::Message::decode(bytes)
            }

            fn framed(&self) -> Vec<u8> {
                let mut bytes = $crate::grpc::prefix(::prost::Message::encoded_len(self));
                ::prost::Message::encode_raw(self, &mut bytes);
                bytes
            }
        })*
    };
}
pub(crate) use messages;

/// Returns a buffer with the message prefix and capacity for the payload. The caller must ensure
/// that `length` fits in a `u32`.
pub(crate) fn prefix(length: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(PREFIX_BYTES + length);
    bytes.push(0);
    bytes.extend_from_slice(&(length as u32).to_be_bytes());
    bytes
}

/// An outgoing message of any type.
pub struct OutgoingMessage(Box<dyn Message>);

impl OutgoingMessage {
    /// Encodes the message, including its prefix of [`PREFIX_BYTES`].
    pub fn framed(&self) -> Vec<u8> {
        self.0.framed()
    }

    /// See [`Message::into_framed`].
    pub fn into_framed(self) -> Vec<u8> {
        self.0.into_framed()
    }
}

/// Erases the type of a message.
pub fn outgoing(message: impl Message) -> OutgoingMessage {
    OutgoingMessage(Box::new(message))
}

fn read<T: Message>(bytes: Bytes) -> Result<T, Status> {
    T::read(bytes).map_err(|error| decode_error_status(&error))
}

/// gRPC reports decode failures as `Internal`.
fn decode_error_status(error: &DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// The codec that tonic uses for messages.
#[derive(Clone, Copy, Default, Debug)]
struct ProtobufCodec;

impl Codec for ProtobufCodec {
    type Encode = OutgoingMessage;
    type Decode = Bytes;
    type Encoder = ProtobufCodec;
    type Decoder = ProtobufCodec;

    fn encoder(&mut self) -> ProtobufCodec {
        ProtobufCodec
    }

    fn decoder(&mut self) -> ProtobufCodec {
        ProtobufCodec
    }
}

impl Encoder for ProtobufCodec {
    type Item = OutgoingMessage;
    type Error = Status;

    fn encode(
        &mut self,
        message: OutgoingMessage,
        buffer: &mut EncodeBuf<'_>,
    ) -> Result<(), Status> {
        buffer.put_slice(&message.framed()[PREFIX_BYTES..]);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}

impl Decoder for ProtobufCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
    }
}

/// A stream of incoming messages.
pub struct Streaming<T> {
    /// Never locked: the mutex only makes the type `Sync`.
    bytes: Mutex<BoxStream<Bytes>>,
    kind: PhantomData<fn() -> T>,
}

impl<T: Message> Streaming<T> {
    fn new(bytes: impl Stream<Item = Result<Bytes, Status>> + Send + 'static) -> Streaming<T> {
        Streaming { bytes: Mutex::new(Box::pin(bytes)), kind: PhantomData }
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub async fn message(&mut self) -> Result<Option<T>, Status> {
        self.next().await.transpose()
    }
}

impl<T: Message> Stream for Streaming<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(
            self.bytes.get_mut().unwrap_or_else(PoisonError::into_inner).as_mut().poll_next(cx)
        );
        Poll::Ready(next.map(|bytes| bytes.and_then(read)))
    }
}

impl<T> std::fmt::Debug for Streaming<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Streaming").finish_non_exhaustive()
    }
}
