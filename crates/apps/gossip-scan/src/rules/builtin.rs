//! The files in `rules/`, which the build script lists.

include!(concat!(env!("OUT_DIR"), "/builtin.rs"));
