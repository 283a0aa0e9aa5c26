//! The state of the git checkout.

use anyhow::{Context, Result};

use crate::process::command;

#[derive(Debug)]
pub(crate) struct Checkout {
    pub(crate) commit: String,
    /// Tracked files differ from the commit.
    pub(crate) has_changes: bool,
}

impl Checkout {
    pub(crate) fn read() -> Result<Checkout> {
        let git = |arguments: &[&str]| {
            let output = command("git").args(arguments).output().ok().filter(|output| output.status.success());
            output.map(|output| output.stdout).with_context(|| format!("`git {}` failed", arguments.join(" ")))
        };
        Ok(Checkout {
            commit: String::from_utf8_lossy(&git(&["rev-parse", "HEAD"])?).trim().into(),
            has_changes: !git(&["status", "--porcelain", "--untracked-files=no"])?.is_empty(),
        })
    }

    pub(crate) fn describe(&self) -> String {
        format!("{}{}", self.commit, if self.has_changes { " with changes" } else { "" })
    }
}
