//! Tests of membership and metadata exchange between real nodes in virtual time.

mod facts;
mod faults;
mod figures;
mod measure;
mod members;
mod messages;
#[cfg(feature = "mutants")]
mod mutants;
mod net;
mod probes;
mod pushes;
mod stability;
