//! Appends the history to its file during the run, so that it survives a crash of the harness.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};
use gossip_check::history::Writer;

use crate::record::recorder::Recorder;

/// The interval between writes. A crash loses at most this much history.
const EVERY: Duration = Duration::from_millis(100);

/// Copies new operations from a recorder to a file.
#[derive(Debug)]
pub struct HistoryFile {
    recorder: Recorder,
    path: PathBuf,
    /// Closed when the run ends.
    end: Sender<()>,
    thread: io::Result<JoinHandle<io::Result<()>>>,
}

impl HistoryFile {
    /// Creates the file. [`HistoryFile::finish`] reports any write error.
    pub fn start(recorder: Recorder, path: PathBuf) -> HistoryFile {
        let (end, ended) = mpsc::channel();
        let from = recorder.clone();
        let to = path.clone();
        let thread = thread::Builder::new().name("history".into()).spawn(move || follow(&from, &to, &ended));
        HistoryFile { recorder, path, end, thread }
    }

    /// Writes the remaining operations.
    /// After an earlier error it rewrites the whole file, since space may be available again.
    ///
    /// # Errors
    /// The file does not contain the whole history.
    pub fn finish(self) -> Result<()> {
        drop(self.end);
        if let Ok(thread) = self.thread
            && let Ok(Ok(())) = thread.join()
        {
            return Ok(());
        }
        // A separate file, so that the partial history is kept if the disk is still full.
        let (_, ended) = mpsc::channel();
        let whole = self.path.with_extension("new");
        let written = follow(&self.recorder, &whole, &ended).and_then(|()| std::fs::rename(&whole, &self.path));
        if written.is_err() {
            let _ = std::fs::remove_file(&whole);
        }
        written.with_context(|| format!("writing {}", self.path.display()))
    }
}

fn follow(recorder: &Recorder, path: &Path, ended: &Receiver<()>) -> io::Result<()> {
    let mut writer = Writer::new(BufWriter::new(File::create(path)?));
    let mut written = 0;
    loop {
        let has_ended = ended.recv_timeout(EVERY) != Err(RecvTimeoutError::Timeout);
        let fresh = recorder.since(written);
        written += fresh.len();
        for op in &fresh {
            writer.append(op)?;
        }
        writer.flush()?;
        if has_ended {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_check::history::{Value, load};

    use super::*;

    #[test]
    fn what_was_recorded_is_in_the_file_before_the_end() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("history.edn");
        let recorder = Recorder::start();
        let file = HistoryFile::start(recorder.clone(), path.clone());
        recorder.nemesis("kill", Value::from(vec!["n1"]), None);
        // The file must be written without a call to `finish`, because a killed harness never calls it.
        while load(&path).map_or(0, |kept| kept.ops.len()) < 1 {
            thread::sleep(Duration::from_millis(5));
        }
        recorder.nemesis("start", Value::from(vec!["n1"]), None);
        file.finish().unwrap();
        assert_eq!(load(&path).unwrap().ops, recorder.history());
    }

    #[test]
    fn a_failed_write_is_retried_and_reported() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("later/history.edn");
        let recorder = Recorder::start();
        recorder.nemesis("kill", Value::Nil, None);
        let error = HistoryFile::start(recorder.clone(), path.clone()).finish().unwrap_err();
        assert!(format!("{error:#}").contains("later/history.edn"), "{error:#}");
        let file = HistoryFile::start(recorder, path.clone());
        thread::sleep(Duration::from_millis(20));
        std::fs::create_dir(path.parent().unwrap()).unwrap();
        file.finish().unwrap();
        assert_eq!(load(&path).unwrap().ops.len(), 1);
    }
}
