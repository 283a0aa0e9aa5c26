//! Blocking writes that also work on a non-blocking pipe, which some parent processes provide.

use std::io::{self, ErrorKind, Write};
use std::time::Duration;

/// The retry delay if the pipe is full.
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// Writes all of `bytes` and advances it. After an error, `bytes` is the part that was not written.
pub fn write_all(to: &mut impl Write, bytes: &mut &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match to.write(bytes) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(written) => *bytes = &bytes[written..],
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(RETRY_DELAY),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
