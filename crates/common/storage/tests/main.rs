//! Everything that is kept, on memory, on the real disk and on the lossy one.

mod apart;
mod apart_real;
mod births;
mod cuts;
mod damage;
mod data;
mod folder;
mod large;
mod log;
mod lossy;
mod originals;
mod real;
mod release;
mod zookeeper_aside;
mod zookeeper_crash;
mod zookeeper_damage;
mod zookeeper_install;
mod zookeeper_purge;
mod zookeeper_store;

// What these share.
mod java_server;
mod keys;
mod ledger;
mod memory;
mod trees;
mod workload;
