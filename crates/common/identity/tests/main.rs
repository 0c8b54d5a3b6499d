//! Tests of single rules, and a seeded simulation of clusters that share a network.

#![allow(unreachable_pub, reason = "modules of a single test binary")]

mod data_loss;
mod rules;
mod simulation;
