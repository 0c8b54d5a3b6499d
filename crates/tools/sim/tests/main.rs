//! Simulator tests: seed runs and mutation tests.

mod mutants;
mod seeds;
