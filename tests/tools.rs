//! Tests of the command line, `dev`, `lab`, `check` and `why`.

pub mod bench_latency;
pub mod both_products;
pub mod browser;
pub mod check;
pub mod command_line;
pub mod connections;
pub mod dev;
pub mod dev_page;
pub mod etcdctl;
pub mod grammar;
pub mod host_failover;
pub mod lab;
pub mod lifecycle;
pub mod originals;
pub mod s3;
pub mod salvage;
pub mod top;
pub mod why;
