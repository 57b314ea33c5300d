"""A Griffe extension that documents `treaty.retry` and its like as functions.

In the source they are attributes, bound to the default client's methods.
"""

from typing import Any

import griffe


class DefaultClient(griffe.Extension):
    def on_package(self, *, pkg: Any, **_: Any) -> None:
        blocking, asynchronous = pkg["_client.Client"], pkg["_client.AsyncClient"]
        for name in [name for name in blocking.members if not name.startswith("_")]:
            method = blocking[name] if blocking[name].is_function else asynchronous[name]
            function = griffe.Function(
                name,
                parameters=griffe.Parameters(*list(method.parameters)[1:]),
                returns=method.returns,
                docstring=method.docstring,
            )
            pkg.set_member(name, function)
            blocking.del_member(name)  # the page would have it a third time
