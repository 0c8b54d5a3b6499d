//! Encodes quorum packets.

use super::{PROTOCOL_VERSION, packet_type};
use crate::jute::Writer;
use crate::request;
use bytes::{Bytes, BytesMut};
use consensus::{NodeId, Position, SessionMessage};
use zab::Packet;

/// The sender's id and configuration. The protocol's core leaves these packet fields to the driver.
#[derive(Clone, Debug)]
pub struct SenderInfo {
    /// The sender's `myid`, for FOLLOWERINFO and OBSERVERINFO.
    pub sid: i64,
    /// The sender's configuration text, for NEWLEADER.
    pub configuration: Bytes,
}

impl SenderInfo {
    /// Encodes the commit of a reconfig, with `successor` as the designated leader.
    pub fn encode_activate(&self, packet: &Packet, successor: NodeId) -> Bytes {
        let successor = successor.0 as i64;
        match packet {
            Packet::Activate { position } => {
                data_packet(packet_type::COMMIT_AND_ACTIVATE, zxid(*position), |writer| {
                    writer.long(successor)
                })
            }
            Packet::Inform { entry } => {
                data_packet(packet_type::INFORM_AND_ACTIVATE, zxid(entry.position), |writer| {
                    writer.long(successor);
                    writer.raw(&entry.data);
                })
            }
            _ => self.encode(packet),
        }
    }

    /// Appends a packet to `out`. Hot-path packets are encoded in place.
    pub fn append(&self, packet: &Packet, out: &mut BytesMut) {
        match packet {
            Packet::Ack { position } => append_packet(packet_type::ACK, zxid(*position), None, out),
            Packet::Commit { position } => {
                append_packet(packet_type::COMMIT, zxid(*position), None, out)
            }
            Packet::Proposal { entry } => {
                append_packet(packet_type::PROPOSAL, zxid(entry.position), Some(&entry.data), out)
            }
            Packet::Inform { entry } => {
                append_packet(packet_type::INFORM, zxid(entry.position), Some(&entry.data), out)
            }
            Packet::Request(bytes) => out.extend_from_slice(bytes),
            _ => out.extend_from_slice(&self.encode(packet)),
        }
    }

    /// Encodes a packet. The bytes depend only on the packet and, for three types, on the sender,
    /// so all learners can share one encoding.
    pub fn encode(&self, packet: &Packet) -> Bytes {
        self.encode_with_claim(packet, &[])
    }

    /// Appends `claim` to the first packet of either side. Java ignores it (`LearnerHandler.run`,
    /// `Learner.registerWithLeader`).
    pub fn encode_with_claim(&self, packet: &Packet, claim: &[u8]) -> Bytes {
        match packet {
            Packet::LearnerInfo { accepted, observer, config_version } => {
                let kind =
                    if *observer { packet_type::OBSERVER_INFO } else { packet_type::FOLLOWER_INFO };
                data_packet(kind, epoch(*accepted), |writer| {
                    writer.long(self.sid);
                    writer.int(PROTOCOL_VERSION);
                    writer.long(*config_version as i64);
                    writer.raw(claim);
                })
            }
            Packet::LeaderInfo { epoch: new } => {
                data_packet(packet_type::LEADER_INFO, epoch(*new), |writer| {
                    writer.int(PROTOCOL_VERSION);
                    writer.raw(claim);
                })
            }
            Packet::AckEpoch { current, last } => {
                let current = current.map_or(-1, |epoch| epoch as i32);
                data_packet(packet_type::ACK_EPOCH, last.map_or(-1, zxid), |writer| {
                    writer.int(current)
                })
            }
            Packet::Diff { upto } => empty_packet(packet_type::DIFF, zxid(*upto)),
            Packet::Truncate { to } => empty_packet(packet_type::TRUNC, zxid(*to)),
            Packet::Snapshot { position } => empty_packet(packet_type::SNAP, zxid(*position)),
            Packet::NewLeader { epoch: new } => {
                data_packet(packet_type::NEW_LEADER, epoch(*new), |writer| {
                    writer.raw(&self.configuration)
                })
            }
            Packet::UpToDate => empty_packet(packet_type::UP_TO_DATE, -1),
            Packet::Ack { position } => empty_packet(packet_type::ACK, zxid(*position)),
            Packet::Proposal { entry } => {
                data_packet(packet_type::PROPOSAL, zxid(entry.position), |writer| {
                    writer.raw(&entry.data)
                })
            }
            Packet::Commit { position } => empty_packet(packet_type::COMMIT, zxid(*position)),
            Packet::Inform { entry } => {
                data_packet(packet_type::INFORM, zxid(entry.position), |writer| {
                    writer.raw(&entry.data)
                })
            }
            // Unlike in a Java leader's pings, the data is never null: a Java leader fails on a
            // response without data.
            Packet::Ping { last, touched } => {
                data_packet(packet_type::PING, zxid(*last), |writer| write_touched(touched, writer))
            }
            Packet::Revalidate(note) => revalidate(note),
            Packet::Request(bytes) => bytes.clone(),
            Packet::SyncRequest => request::sync(),
            Packet::Sync => empty_packet(packet_type::SYNC, 0),
            Packet::Activate { position } => {
                data_packet(packet_type::COMMIT_AND_ACTIVATE, zxid(*position), |writer| {
                    writer.long(self.sid)
                })
            }
        }
    }
}

fn zxid(position: Position) -> i64 {
    position.zxid() as i64
}

fn epoch(epoch: u64) -> i64 {
    zxid(Position::new(epoch, 0))
}

/// Encodes a packet with null data.
fn empty_packet(kind: i32, zxid: i64) -> Bytes {
    let mut out = BytesMut::with_capacity(20);
    append_packet(kind, zxid, None, &mut out);
    out.freeze()
}

fn append_packet(kind: i32, zxid: i64, data: Option<&[u8]>, out: &mut BytesMut) {
    Writer::append(out, |writer| {
        writer.int(kind);
        writer.long(zxid);
        writer.buffer(data);
        writer.int(-1);
    });
}

fn data_packet(kind: i32, zxid: i64, data: impl FnOnce(&mut Writer)) -> Bytes {
    let mut writer = Writer::with_capacity(256);
    writer.int(kind);
    writer.long(zxid);
    writer.framed(data);
    writer.int(-1);
    writer.finish()
}

/// Encodes a session message. A REVALIDATE request has 12 bytes, and a response has 9. Touches are
/// sent as a PING response, which a leader accepts at any time.
fn revalidate(note: &SessionMessage) -> Bytes {
    match note {
        SessionMessage::Touched(touched) => {
            data_packet(packet_type::PING, 0, |writer| write_touched(touched, writer))
        }
        SessionMessage::Revalidate { session, timeout } => {
            data_packet(packet_type::REVALIDATE, -1, |writer| {
                writer.long(*session);
                writer.int(*timeout);
            })
        }
        SessionMessage::Revalidated { session, valid } => {
            data_packet(packet_type::REVALIDATE, -1, |writer| {
                writer.long(*session);
                writer.bool(*valid);
            })
        }
    }
}

fn write_touched(touched: &[(i64, i32)], writer: &mut Writer) {
    for (session, timeout) in touched {
        writer.long(*session);
        writer.int(*timeout);
    }
}
