"""Gives the random generators of a worker process new seeds. A copy would give every process the same numbers."""

import copyreg
import pickle
import sys
from collections.abc import Iterable
from typing import Any

from ._errors import Warn
from ._objects import is_a

_KINDS = [("random", "Random"), ("numpy.random", "RandomState"), ("numpy.random", "Generator"), ("torch", "Generator")]
_GLOBAL_GENERATORS = [("numpy.random.mtrand", "_rand"), ("torch", "default_generator")]

_WARNING = (
    "the function or `setup` uses a random generator that got a new seed in each process. Give job.worker() "
    "reseed=False to keep the script's seeds, or reseed=True to accept new ones"
)


def generators_among(objects: Iterable[Any]) -> list[Any]:
    """Includes the global generators of NumPy and PyTorch."""
    kinds = tuple(_loaded(_KINDS))
    return [value for value in objects if is_a(value, kinds)] + _loaded(_GLOBAL_GENERATORS)


def _loaded(names: list[tuple[str, str]]) -> list[Any]:
    return [getattr(sys.modules[module], name) for module, name in names if hasattr(sys.modules.get(module), name)]


class Seeds:
    """Applies the option `reseed`. If that is unset, it warns when a generator is drawn from or copied."""

    def __init__(self, generators: list[Any], reseed: bool | None, warn: Warn) -> None:
        self._warn = warn
        self._watched: list[tuple[Any, int]] = []
        if reseed or reseed is None:
            for generator in generators:
                _reseed(generator)
        if reseed is None:
            # Python itself gives this one a new seed in each process, whatever the option says.
            builtin = _loaded([("random", "_inst")])
            self._watched = [(generator, _checksum(generator)) for generator in generators if generator not in builtin]
        for generator, _ in self._watched:
            copyreg.dispatch_table.setdefault(type(generator), self._reduce)

    def warn_if_used(self) -> None:
        if any(_checksum(generator) != checksum for generator, checksum in self._watched):
            self._warn(_WARNING)

    def _reduce(self, copied: Any) -> Any:
        """A copy, as in a clone of a scikit-learn model, uses the seed without changing the original."""
        if any(copied is generator for generator, _ in self._watched):
            self._warn(_WARNING)
        return copied.__reduce_ex__(pickle.DEFAULT_PROTOCOL)


def _reseed(generator: Any) -> None:
    if hasattr(generator, "bit_generator"):
        generator.bit_generator.state = type(generator.bit_generator)().state
    elif hasattr(generator, "_bit_generator"):
        # This also drops the normal deviate that NumPy's older generator keeps for its next call.
        generator.set_state(type(generator._bit_generator)().state)
    else:
        generator.seed()


def _checksum(generator: Any) -> int:
    if hasattr(generator, "_bit_generator"):
        state = generator._bit_generator.state
    elif hasattr(generator, "getstate"):
        # The method of a subclass may raise, as that of `SystemRandom` does.
        state = sys.modules["random"].Random.getstate(generator)
    else:
        state = generator.get_state().tolist()
    return hash(pickle.dumps(state))
