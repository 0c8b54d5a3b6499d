//! Tests that need the original servers or third-party clients.

pub mod own_clients;
