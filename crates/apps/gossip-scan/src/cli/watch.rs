//! The progress bar.

use indicatif::{HumanBytes, HumanCount, ProgressBar, ProgressState, ProgressStyle};
use std::fmt::{self, Write};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::scan::Progress;

/// Redraws until it is dropped. Draws nothing unless stderr is a terminal.
#[derive(Debug)]
pub(crate) struct Watch {
    bar: ProgressBar,
}

impl Watch {
    pub(crate) fn start(progress: &Arc<Progress>) -> Self {
        let bar = ProgressBar::new(0);
        let watched = Arc::clone(progress);
        let state = move |_: &ProgressState, out: &mut dyn Write| _ = write_state(&watched, out);
        let style = ProgressStyle::with_template("{state}").map(|style| style.with_key("state", state));
        if let Ok(style) = style {
            bar.set_style(style);
        }
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(100));
        }
        Self { bar }
    }

    pub(crate) fn is_seen(&self) -> bool {
        !self.bar.is_hidden()
    }

    /// Writes a line to stderr, above the bar if it is visible.
    pub(crate) fn print(&self, line: &str) {
        if self.is_seen() { self.bar.println(line) } else { eprintln!("{line}") }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

const WIDTH: u64 = 30;

fn write_state(progress: &Progress, out: &mut dyn Write) -> fmt::Result {
    let files = progress.files.load(Relaxed);
    let total = progress.total.load(Relaxed);
    // The total is 0 until all files are counted.
    if let Some(full) = (files * WIDTH).checked_div(total) {
        let full = full.min(WIDTH) as usize;
        write!(
            out,
            "[{}{}] {}%  ",
            "=".repeat(full),
            " ".repeat(WIDTH as usize - full),
            (files * 100 / total).min(100)
        )?;
    }
    let bytes = progress.bytes.load(Relaxed);
    let found = progress.findings.load(Relaxed);
    write!(out, "{}, {}, {} found", counted(files), HumanBytes(bytes), HumanCount(found))
}

/// Formats a number of files, such as "1,200 files".
pub(crate) fn counted(files: u64) -> String {
    format!("{} file{}", HumanCount(files), if files == 1 { "" } else { "s" })
}
