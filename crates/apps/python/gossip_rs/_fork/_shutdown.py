"""Ends a fork as Python ends a program, but only for what the fork has created.

A real shutdown would also run the parent's exit handlers and destructors, and so remove its temporary folders or close
its connections. Python has no public functions for the single steps; `multiprocessing` uses the same private ones.
"""

import atexit
import contextlib
import gc
import io
import sys
import weakref
from types import FunctionType
from typing import Any

from .. import _files


def forget_parent() -> None:
    """Call it first in a fork. The parent's objects must be frozen."""
    atexit._clear()
    finalizers: Any = weakref.finalize
    for finalizer in list(finalizers._registry):
        finalizer.atexit = False
    finalizers._registered_with_atexit = False
    if multiprocessing := sys.modules.get("multiprocessing.util"):
        sys.modules["multiprocessing.process"]._children.clear()
        multiprocessing._finalizer_registry.clear()
        multiprocessing._run_after_forkers()
        atexit.register(multiprocessing._exit_function)


def shut_down(inherited: _files.Writers) -> None:
    if threading := sys.modules.get("threading"):
        threading._shutdown()
    atexit._run_exitfuncs()
    gc.collect()
    # These are the fork's own objects that a global variable or a cache still refers to.
    objects = gc.get_objects()
    kinds = {kind for kind in set(map(type, objects)) if _has_destructor(kind)}
    for value in objects:
        if type(value) in kinds and not gc.is_finalized(value):
            with contextlib.suppress(Exception):
                value.__del__()
    inherited.flush()
    for file in sorted(_files.open_files(objects), key=_layer):
        file.close()


def _has_destructor(kind: type) -> bool:
    return any(type(vars(base).get("__del__")) is FunctionType for base in kind.__mro__)


def _layer(file: Any) -> int:
    """A file must be closed before the one that it writes to."""
    layers: dict[type, int] = {io.TextIOWrapper: 0, io.BufferedWriter: 2, io.BufferedRandom: 2, io.FileIO: 3}
    return layers.get(type(file), 1)
