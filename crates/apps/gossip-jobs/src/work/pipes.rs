//! Opens and drains the pipes of a command.

use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};

use nix::errno::Errno;

/// A pipe whose writing end is file descriptor 3, which the command inherits.
pub(super) fn third_descriptor() -> io::Result<(PipeReader, OwnedFd)> {
    // The caller's shell may have left descriptor 3 open.
    let _ = nix::unistd::close(3);
    let (reader, writer): (PipeReader, PipeWriter) = io::pipe()?;
    let moved = reader.try_clone()?;
    drop(reader);
    let three = nix::unistd::dup(writer.as_fd())?;
    if three.as_raw_fd() != 3 {
        return Err(io::Error::other(format!("file descriptor 3 is taken, got {}", three.as_raw_fd())));
    }
    Ok((moved, three))
}

/// Reads directly from the non-blocking pipe, because the runtime may not have noticed its data yet. A process that is
/// still running may write more at any time, so this reads only what is there now.
pub(super) fn read_rest(pipe: &impl AsFd) -> io::Result<Vec<u8>> {
    let mut rest = vec![0; rustix::io::ioctl_fionread(pipe)? as usize];
    let mut length = 0;
    while length < rest.len() {
        match nix::unistd::read(pipe, &mut rest[length..]) {
            Ok(0) | Err(Errno::EAGAIN) => rest.truncate(length),
            Ok(more) => length += more,
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(rest)
}
