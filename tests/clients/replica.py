"""A second process of the test service, for what must also hold between replicas."""

import copy

from cases import Service
from world import Process, free_port

running: dict[Service, tuple[Service, Process]] = {}


def start_replica(s: Service) -> Service:
    """Replaces the replica of any service."""
    while running:
        running.popitem()[1][1].kill()
    replica, port, first = copy.copy(s), free_port(), s.world.service
    replica.url = f"http://127.0.0.1:{port}"
    running[s] = (
        replica,
        Process(first.argv, f"{first.log}.replica", first.env | {"PORT": str(port)}).start().listening(port),
    )
    return replica


def replica_of(s: Service) -> Service:
    return running[s][0] if s in running else start_replica(s)
