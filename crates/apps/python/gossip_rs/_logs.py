"""The files and connections of the `logging` module. A log holds no results, so its risks do not stop a job."""

import socket
import sys
from typing import Any


def _handlers(module: str, kind: str) -> list[Any]:
    if module not in sys.modules:
        return []
    handlers = [reference() for reference in sys.modules["logging"]._handlerList]
    return [handler for handler in handlers if isinstance(handler, getattr(sys.modules[module], kind))]


def is_log(file: Any) -> bool:
    return any(getattr(handler, "stream", None) is file for handler in _handlers("logging", "StreamHandler"))


def connections() -> list[int]:
    """The descriptors that forks can share, because they get no answers and have no TLS state."""
    handlers = _handlers("logging.handlers", "SocketHandler") + _handlers("logging.handlers", "SysLogHandler")
    members = [member for handler in handlers for member in vars(handler).values()]
    return [member.fileno() for member in members if type(member) is socket.socket]
