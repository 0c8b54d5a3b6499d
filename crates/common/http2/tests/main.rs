//! Connection tests over in-memory pipes, using hyper's client and raw frames.

mod fairness;
mod frames;
mod hyper_client;
mod support;
