//! Reads the sources from which Java's ZooKeeper server and client take their configuration.
//!
//! ```text
//!   variables, java.env ──▶ zk_env ──▶ flags ──▶ system_properties ──▶ jaas ──▶ krb5_module
//!   zoo.cfg, a client's configuration file ──▶ properties ──▶ tls_keys
//! ```

#![forbid(unsafe_code)]

pub mod error;
pub mod flags;
pub mod jaas;
pub mod krb5_conf;
pub mod krb5_module;
pub mod process;
pub mod properties;
pub mod system_properties;
pub mod tls_keys;
pub mod zk_env;
