//! Directed scenarios and a seeded simulation. Both run the real uploader on one model, which
//! checks the invariants as it runs.

#![allow(unreachable_pub, reason = "modules of a single test binary")]

mod faults;
mod legacy;
mod model;
mod requests;
mod simulation;
