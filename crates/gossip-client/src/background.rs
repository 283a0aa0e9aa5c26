//! The thread that renews and releases the leases of all clients in the process. Callers cannot block it.

use std::future::pending;
use std::sync::{Mutex, PoisonError, mpsc};
use std::{process, thread};

use tokio::runtime::{Builder, Handle};

/// The thread's runtime, which starts on first use. It is `None` in a simulation, and while the system refuses another
/// thread. The caller's runtime is used then.
pub(crate) fn runtime() -> Option<Handle> {
    if cfg!(feature = "unstable-simulation") { None } else { runtime_of(process::id()) }
}

fn runtime_of(process: u32) -> Option<Handle> {
    /// It has the process id, because a forked child inherits the handle, but not the thread.
    static RUNTIME: Mutex<Option<(u32, Handle)>> = Mutex::new(None);
    let mut runtime = RUNTIME.lock().unwrap_or_else(PoisonError::into_inner);
    if runtime.as_ref().is_none_or(|(owner, _)| *owner != process) {
        *runtime = Some((process, start()?));
    }
    runtime.as_ref().map(|(_, handle)| handle.clone())
}

fn start() -> Option<Handle> {
    let (started, handle) = mpsc::channel();
    let run = move || {
        if let Ok(runtime) = Builder::new_current_thread().enable_all().build() {
            let _ = started.send(runtime.handle().clone());
            runtime.block_on(pending::<()>());
        }
    };
    thread::Builder::new().name("gossip-leases".into()).spawn(run).ok()?;
    handle.recv().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forked_child_starts_its_own_thread_once() {
        let [parent, child, child_again] = [1, 2, 2].map(|process| runtime_of(process).unwrap().id());
        assert_ne!(parent, child);
        assert_eq!(child, child_again);
    }
}
