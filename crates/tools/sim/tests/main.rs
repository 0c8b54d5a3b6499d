//! Tests the simulator with some seeds and with known bugs.

mod mutants;
mod seeds;
