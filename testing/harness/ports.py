"""The standard ports, and values for `--port-offset` that no other test on this machine uses."""

import contextlib
import errno
import random
import socket

OTLP_GRPC, OTLP_HTTP, API, API_ALIAS, SELF_METRICS, SPAN_METRICS, HEALTH = 4317, 4318, 9090, 8428, 8888, 8889, 13133
LINK, ADMIN = 7443, 7444
PORTS = OTLP_GRPC, OTLP_HTTP, API, API_ALIAS, SELF_METRICS, SPAN_METRICS, HEALTH

# The distance between the offsets of two nodes, here and in deploy/cluster.
APART = 20
# Two multiples of 20 share a port only if they differ by 460 (8888 - 8428), so every second run of 460 is left out.
# All ports stay below 32768, where the kernel's ports for outgoing connections begin.
OFFSETS = [offset for offset in range(920, 19_000, APART) if offset // 460 % 2 == 0]

_locks = {}


def free_offset(nodes=1):
    """Reserves an offset until `release` or the end of this process; for more nodes also those that follow it."""
    for first in random.sample(OFFSETS, len(OFFSETS)):
        wanted = range(first, first + APART * nodes, APART)
        reserved = [offset for offset in wanted if offset in OFFSETS and _reserve(offset)]
        if len(reserved) == nodes and not any(map(taken, wanted)):
            return first
        for offset in reserved:
            release(offset)
    raise RuntimeError(f"there are no free ports for {nodes} more nodes")


def free_port():
    """Reserves a port for another program."""
    return API + free_offset()


def release(offset):
    if offset in _locks:
        _locks.pop(offset).close()


def taken(offset=0):
    """The TCP ports of a node with this offset that another process listens on."""
    return [port + offset for port in (*PORTS, ADMIN) if not _can_bind(port + offset)]


def _reserve(offset):
    """The lock is an abstract Unix socket: all processes see it, and it disappears with its owner."""
    lock = socket.socket(socket.AF_UNIX)
    with contextlib.suppress(OSError):
        lock.bind(f"\0tributary-port-offset-{offset}")
        _locks[offset] = lock
        return True
    lock.close()
    return False


def _can_bind(port):
    for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
        try:
            socket.create_server((host, port), family=family).close()
        except OSError as error:
            if error.errno == errno.EADDRINUSE:  # Other errors mean that the machine has no IPv6.
                return False
    return True
