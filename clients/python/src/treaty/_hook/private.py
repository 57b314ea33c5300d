"""Makes a hook refuse a library whose private names have changed, because a statement could get past it."""

from inspect import unwrap

from .._errors import Error


def unsupported(distribution: str, why: str) -> Error:
    from importlib import metadata  # it is slow to import

    try:
        version = metadata.version(distribution)
    except metadata.PackageNotFoundError:
        version = "(version unknown)"
    return Error(
        f"treaty does not support {distribution} {version}: {why}; upgrade treaty, or install an earlier {distribution}"
    )


def require(distribution: str, owner: object, *names: str) -> None:
    for name in names:
        if not hasattr(owner, name):
            raise unsupported(distribution, f"it has no {name}")


def require_call(distribution: str, owner: type, caller: str, name: str) -> None:
    """Requires that one method of a class calls another, which the hook replaces."""
    require(distribution, owner, caller, name)
    function = unwrap(getattr(owner, caller))
    # A tracer or the application may have replaced the caller, and then its code proves nothing.
    module = getattr(function, "__globals__", {}).get("__name__", "")
    if module.partition(".")[0] == owner.__module__.partition(".")[0] and name not in function.__code__.co_names:
        raise unsupported(distribution, f"its {caller} does not call {name}")
