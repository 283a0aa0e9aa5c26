//! Renders the pages. maud escapes every interpolated value, and only the style sheet is inserted unescaped.

mod format;
mod job;
mod layout;
mod overview;
mod progress;
mod run;

pub(super) use layout::{Layout, content_security_policy, error};
pub(super) use overview::{RunFilter, overview};
pub(super) use run::run;
