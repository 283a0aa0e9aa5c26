//! Inherited signal dispositions.

use procfs::process::Process;

/// Whether this process ignores the signal with this number, as it does with SIGHUP under `nohup`.
pub fn is_ignored(signal: i32) -> bool {
    let status = Process::myself().and_then(|process| process.status());
    status.is_ok_and(|status| (status.sigign >> (signal - 1)) & 1 == 1)
}
