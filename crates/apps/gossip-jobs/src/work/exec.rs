//! The process that a supervisor starts, and that becomes the command.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::getppid;

/// Replaces this process with the command, which the kernel kills when the supervisor dies.
/// `line` is the supervisor's process id, followed by the command. Returns why that failed.
pub(super) fn exec(line: &[OsString]) -> io::Error {
    let [parent, program, arguments @ ..] = line else { return io::Error::other("no command") };
    if let Err(error) = prctl::set_pdeathsig(Signal::SIGKILL) {
        return error.into();
    }
    if Some(getppid().as_raw().to_string().as_str()) != parent.to_str() {
        return io::Error::other("the supervisor has exited");
    }
    let error = Command::new(program).args(arguments).exec();
    io::Error::new(error.kind(), format!("cannot start {}: {error}", program.to_string_lossy()))
}
