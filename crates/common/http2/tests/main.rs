//! Connections over pipes: with a client that others wrote, and frame by frame.

mod fairness;
mod frames;
mod hyper_client;
mod support;
