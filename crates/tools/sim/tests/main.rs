//! Simulator tests: seed runs and mutation tests.

mod feature_mutants;
mod mutants;
mod seeds;
