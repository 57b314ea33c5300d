"""free_port(): as in the demo, whose servers are killed and come back, too."""

import os
import sys

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../samples/checkout/demo_lib"))
from ports import free_port  # noqa: E402

__all__ = ["free_port"]
