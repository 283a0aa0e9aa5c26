"""The package's exceptions."""


class Error(Exception):
    """An operation has failed."""


class Incomplete(Error):
    """Some items are not done, or have no result."""


class NoRetry(Exception):
    """Raise this in a worker function to set the item aside without another try."""
