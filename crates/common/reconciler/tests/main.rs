//! Scenarios for single decisions, and a seeded simulation of whole StatefulSets.

#![allow(unreachable_pub, reason = "modules of a single test binary")]

mod decisions;
mod simulation;
