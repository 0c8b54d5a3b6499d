//! Decodes quorum packets.

use super::packet_type;
use crate::jute::Reader;
use crate::{Malformed, opcode, request, txn};
use bytes::{Buf, Bytes, BytesMut};
use consensus::{Entry, EntryKind, NodeId, Position, SessionMessage};
use zab::Packet;

/// Bytes before a packet's data: type, zxid, and the data's length.
const HEADER_BYTES: usize = 16;

/// Maximum size of a transaction from the leader, regardless of `jute.maxbuffer`. A learner that
/// cannot log one of the leader's transactions can never rejoin. A Quorate leader enforces a lower
/// limit, but closeSession lists all of a session's ephemeral nodes (ZOOKEEPER-4306), and a log may
/// predate that limit. The value is half of a peer link's queue limit. Memory is allocated as the
/// bytes arrive.
pub const TXN_MAX: usize = 64 << 20;

/// Maximum total size of a client's identities (unlimited in Java).
const ID_BYTES_MAX: usize = 1 << 20;

/// A packet from a peer, with the extra fields that the protocol's core leaves to the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReceivedPacket {
    /// The decoded packet.
    pub packet: Packet,
    /// The fields for the driver.
    pub extras: PacketExtras,
}

/// Fields of some packets that the protocol's core does not use.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PacketExtras {
    /// The packet has no extra fields.
    Nothing,
    /// FOLLOWERINFO, OBSERVERINFO.
    Learner {
        /// The sender's server id. `None` only for versions before 3.3.
        sid: Option<i64>,
        /// The learner's protocol version. Versions below [`super::PROTOCOL_VERSION`] lack
        /// LEADERINFO and ACKEPOCH, and are not supported.
        protocol: i32,
        /// The bytes after Java's fields: a Quorate server's claim of its identity.
        claim: Bytes,
    },
    /// LEADERINFO: the same, if there are any.
    Claim(Bytes),
    /// NEWLEADER: the text of the leader's configuration.
    Configuration(Bytes),
    /// COMMITANDACTIVATE, INFORMANDACTIVATE: the designated leader.
    Successor(NodeId),
}

/// Consumes a complete packet from `buffer`, or returns `None` if more bytes are needed. On error,
/// the caller must close the connection. `limit` is [`crate::jute::length_limit`].
///
/// Never consumes bytes past the packet, because SNAP is followed by the snapshot.
pub fn decode(buffer: &mut BytesMut, limit: usize) -> Result<Option<ReceivedPacket>, Malformed> {
    decode_with_limits(buffer, limit, limit)
}

/// Like [`decode`], but accepts transactions of up to [`TXN_MAX`] bytes.
pub fn decode_from_leader(
    buffer: &mut BytesMut,
    limit: usize,
) -> Result<Option<ReceivedPacket>, Malformed> {
    decode_with_limits(buffer, limit, limit.max(TXN_MAX))
}

fn decode_with_limits(
    buffer: &mut BytesMut,
    limit: usize,
    txn_limit: usize,
) -> Result<Option<ReceivedPacket>, Malformed> {
    let limit = match buffer.first_chunk().map(|kind| i32::from_be_bytes(*kind)) {
        Some(packet_type::PROPOSAL | packet_type::INFORM) => txn_limit,
        _ => limit,
    };
    match length(buffer, limit)? {
        Some(length) if length <= buffer.len() => decode_complete(buffer, length).map(Some),
        _ => Ok(None),
    }
}

/// Consumes a packet of `length` bytes. On the hot path (ACK, COMMIT, PROPOSAL), only retained
/// bytes are split off.
fn decode_complete(buffer: &mut BytesMut, length: usize) -> Result<ReceivedPacket, Malformed> {
    let zxid = i64::from_be_bytes(*buffer[4..].first_chunk().expect("header is complete"));
    let (packet, rest) = match int(buffer) {
        packet_type::ACK => (Packet::Ack { position: position(zxid)? }, length),
        packet_type::COMMIT => (Packet::Commit { position: position(zxid)? }, length),
        packet_type::PROPOSAL => {
            let data = usize::try_from(int(&buffer[12..])).unwrap_or(0);
            buffer.advance(HEADER_BYTES);
            (
                Packet::Proposal { entry: entry(zxid, buffer.split_to(data).freeze())? },
                length - HEADER_BYTES - data,
            )
        }
        _ => return parse_packet(&buffer.split_to(length).freeze()),
    };
    buffer.advance(rest);
    Ok(ReceivedPacket { packet, extras: PacketExtras::Nothing })
}

/// Returns the length of the first packet in `buffer`, or `None` if it cannot be determined yet.
fn length(buffer: &[u8], limit: usize) -> Result<Option<usize>, Malformed> {
    let Some(header) = buffer.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let data = bounded(int(&header[12..]), 12, limit)?;
    let mut end = HEADER_BYTES + data;
    let Some(count) = buffer.get(end..end + 4) else { return Ok(None) };
    let count = int(count);
    if !(-1..=(ID_BYTES_MAX / 8) as i32).contains(&count) {
        return Err(Malformed::number(end, "a valid identity count", count.into()));
    }
    end += 4;
    let ids = end;
    // Each id is two strings.
    for _ in 0..2 * count.max(0) {
        let Some(length) = buffer.get(end..end + 4) else { return Ok(None) };
        end += 4 + bounded(int(length), end, ID_BYTES_MAX)?;
        if end - ids > ID_BYTES_MAX {
            return Err(Malformed::at(end, format!("identities of at most {ID_BYTES_MAX} bytes")));
        }
    }
    Ok(Some(end))
}

fn bounded(length: i32, offset: usize, limit: usize) -> Result<usize, Malformed> {
    match usize::try_from(length) {
        Ok(length) if length <= limit => Ok(length),
        Err(_) if length == -1 => Ok(0),
        _ => Err(Malformed::number(offset, format!("a length of at most {limit}"), length.into())),
    }
}

fn int(bytes: &[u8]) -> i32 {
    i32::from_be_bytes(*bytes.first_chunk().expect("at least 4 bytes remain"))
}

fn parse_packet(bytes: &Bytes) -> Result<ReceivedPacket, Malformed> {
    let mut reader = Reader::new(bytes, bytes.len());
    let kind = reader.int()?;
    let zxid = reader.long()?;
    let data = reader.buffer()?.unwrap_or_default();
    let packet = match kind {
        packet_type::FOLLOWER_INFO | packet_type::OBSERVER_INFO => {
            return learner_info(kind, zxid, &data);
        }
        packet_type::NEW_LEADER => {
            let packet = Packet::NewLeader { epoch: position(zxid)?.epoch };
            return Ok(ReceivedPacket { packet, extras: PacketExtras::Configuration(data) });
        }
        packet_type::LEADER_INFO => {
            let extras = if data.len() > 4 {
                PacketExtras::Claim(data.slice(4..))
            } else {
                PacketExtras::Nothing
            };
            return Ok(ReceivedPacket {
                packet: Packet::LeaderInfo { epoch: position(zxid)?.epoch },
                extras,
            });
        }
        packet_type::ACK_EPOCH => ack_epoch(zxid, &data)?,
        packet_type::DIFF => Packet::Diff { upto: position(zxid)? },
        packet_type::TRUNC => Packet::Truncate { to: position(zxid)? },
        packet_type::SNAP => Packet::Snapshot { position: position(zxid)? },
        packet_type::UP_TO_DATE => Packet::UpToDate,
        packet_type::INFORM => Packet::Inform { entry: entry(zxid, data)? },
        packet_type::PING => Packet::Ping { last: position(zxid)?, touched: touched(&data)? },
        packet_type::REVALIDATE => Packet::Revalidate(revalidate(&data)?),
        packet_type::REQUEST => match request::operation_of(&data) {
            Some(opcode::SYNC) => Packet::SyncRequest,
            Some(_) => Packet::Request(bytes.clone()),
            None => {
                return Err(Malformed::at(
                    HEADER_BYTES,
                    "the session, cxid and opcode of a request",
                ));
            }
        },
        packet_type::SYNC => Packet::Sync,
        packet_type::COMMIT_AND_ACTIVATE | packet_type::INFORM_AND_ACTIVATE => {
            return decode_activate(kind, zxid, &data);
        }
        _ => return Err(Malformed::number(0, "a known packet type", kind.into())),
    };
    Ok(ReceivedPacket { packet, extras: PacketExtras::Nothing })
}

/// Decodes the commit of a reconfig. The packet for observers also carries the transaction.
fn decode_activate(kind: i32, zxid: i64, data: &Bytes) -> Result<ReceivedPacket, Malformed> {
    let successor = Reader::new(data, data.len()).long()?;
    let Ok(successor) = u64::try_from(successor) else {
        return Err(Malformed::number(HEADER_BYTES, "the id of the next leader", successor));
    };
    let packet = match kind {
        packet_type::INFORM_AND_ACTIVATE => Packet::Inform { entry: entry(zxid, data.slice(8..))? },
        _ => Packet::Activate { position: position(zxid)? },
    };
    Ok(ReceivedPacket { packet, extras: PacketExtras::Successor(NodeId(successor)) })
}

/// Converts a zxid to a position, rejecting negative values.
fn position(zxid: i64) -> Result<Position, Malformed> {
    u64::try_from(zxid).map(Position::from_zxid).map_err(|_| Malformed::number(4, "a zxid", zxid))
}

/// Builds a log entry. The transaction's zxid must match the packet's.
fn entry(zxid: i64, data: Bytes) -> Result<Entry, Malformed> {
    let position = position(zxid)?;
    if txn::position_of(&data) != Some(position) {
        return Err(Malformed::number(
            HEADER_BYTES,
            "a transaction with the zxid of its packet",
            zxid,
        ));
    }
    Ok(Entry { position, kind: EntryKind::Command, data })
}

/// Decodes a learner's first packet. Older versions omit trailing fields (Java:
/// `LearnerHandler.run`).
fn learner_info(kind: i32, zxid: i64, data: &Bytes) -> Result<ReceivedPacket, Malformed> {
    let mut reader = Reader::new(data, data.len());
    let sid = if reader.remaining() >= 8 { Some(reader.long()?) } else { None };
    let protocol = if reader.remaining() >= 4 { reader.int()? } else { 0 };
    let config_version = if reader.remaining() >= 8 { reader.long()? } else { 0 };
    let Ok(config_version) = u64::try_from(config_version) else {
        return Err(Malformed::number(
            HEADER_BYTES + 12,
            "a configuration version",
            config_version,
        ));
    };
    let observer = kind == packet_type::OBSERVER_INFO;
    // A Java server that does not trust its empty database has the zxid -1, and takes its epoch
    // from that (`QuorumPeer.loadDataBase`).
    let accepted = if zxid == -1 << 32 { 0 } else { position(zxid)?.epoch };
    let packet = Packet::LearnerInfo { accepted, observer, config_version };
    Ok(ReceivedPacket {
        packet,
        extras: PacketExtras::Learner {
            sid,
            protocol,
            claim: data.slice(data.len() - reader.remaining()..),
        },
    })
}

fn ack_epoch(zxid: i64, data: &Bytes) -> Result<Packet, Malformed> {
    let current = match Reader::new(data, data.len()).int()? {
        -1 => None,
        epoch => Some(
            u64::try_from(epoch)
                .map_err(|_| Malformed::number(HEADER_BYTES, "an epoch or -1", epoch.into()))?,
        ),
    };
    let last = if zxid == -1 { None } else { Some(position(zxid)?) };
    Ok(Packet::AckEpoch { current, last })
}

fn touched(data: &Bytes) -> Result<Vec<(i64, i32)>, Malformed> {
    let mut reader = Reader::new(data, data.len());
    let mut touched = Vec::with_capacity(data.len() / 12);
    while reader.remaining() > 0 {
        touched.push((reader.long()?, reader.int()?));
    }
    Ok(touched)
}

/// Decodes REVALIDATE. A request has 12 bytes, and a response has 9.
fn revalidate(data: &Bytes) -> Result<SessionMessage, Malformed> {
    let mut reader = Reader::new(data, data.len());
    let session = reader.long()?;
    Ok(if reader.remaining() >= 4 {
        SessionMessage::Revalidate { session, timeout: reader.int()? }
    } else {
        SessionMessage::Revalidated { session, valid: reader.bool()? }
    })
}
