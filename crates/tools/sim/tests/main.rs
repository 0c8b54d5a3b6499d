//! Simulator tests.

mod seeds;
