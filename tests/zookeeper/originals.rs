//! Tests that need the original servers or third-party clients.

pub mod applications;
pub mod backup;
pub mod clients;
pub mod commands;
pub mod consistency;
pub mod copy;
pub mod differential;
pub mod durability;
pub mod elections;
pub mod forgotten;
pub mod kerberos;
pub mod membership;
pub mod metrics;
pub mod mixed;
pub mod observers;
pub mod operators;
pub mod priority;
pub mod reconfig;
pub mod repair;
pub mod sasl;
pub mod secure_clients;
pub mod security;
pub mod settings;
pub mod sync;
pub mod tls;
pub mod zxids;
