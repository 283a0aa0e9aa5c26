"""The command that `gossipctl` starts for each slot. It stands in for a worker process; see `_fork`.

Usage: python -I -S _proxy.py SOCKET
It imports only built-in modules, because its start time adds to every job.
"""

import _signal  # type: ignore[import-not-found]
import _socket
import posix
import sys


def main() -> int:
    # The worker process gets these signals too, and this process must not exit before it.
    for number in (_signal.SIGTERM, _signal.SIGINT, _signal.SIGHUP, _signal.SIGQUIT):
        _signal.signal(number, _signal.SIG_IGN)
    exit_code, exit_code_writer = posix.pipe()
    lifeline, _lifeline_writer = posix.pipe()
    descriptors = b"".join(number.to_bytes(4, sys.byteorder) for number in (0, 2, 3, exit_code_writer, lifeline))
    variables = [b"%s=%s" % (name, posix.environ[name]) for name in posix.environ if name.startswith(b"GOSSIP_")]
    message = b"\0".join([b"%d" % posix.getpid(), *variables])
    parent = _socket.socket(fileno=int(sys.argv[1]))
    parent.sendmsg([message], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, descriptors)])
    posix.close(exit_code_writer)
    code = posix.read(exit_code, 1)
    if not code:
        return 1
    # A worker process that was killed by a signal has the code 128 plus its number.
    if code[0] == 128 + _signal.SIGKILL:
        posix.kill(posix.getpid(), _signal.SIGKILL)
    return code[0]


if __name__ == "__main__":
    posix._exit(main())
