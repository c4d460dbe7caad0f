"""Delays the packets between machines of different regions. Not every kernel has netem, so a thread does it."""

import contextlib
import fcntl
import heapq
import itertools
import os
import select
import socket
import struct
import threading
import time

from testing.harness.faults import enter_network
from testing.suites.machines.machine import ip

TUNSETIFF, IFF_TUN_WITHOUT_HEADER = 0x400454CA, 0x1001


@contextlib.contextmanager
def distant(machines, round_trips_ms):
    """`machines` are pairs of a machine and its region, and `round_trips_ms` is by pairs of regions."""
    delays = {frozenset(pair): ms / 2000 for pair, ms in round_trips_ms.items()}
    regions = {machine.address: region for machine, region in machines}
    devices, over = {machine.address: _open_device(machine) for machine, _ in machines}, threading.Event()
    for (machine, region), (other, other_region) in itertools.permutations(machines, 2):
        if region != other_region:
            ip(f"-n {machine.id} route add {other.address} dev far src {machine.address}")

    def carry():
        waiting = []
        while not over.is_set():
            timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else 0.1
            for device in select.select(devices.values(), [], [], timeout)[0]:
                packet = os.read(device, 1 << 16)
                source, to = socket.inet_ntoa(packet[12:16]), socket.inet_ntoa(packet[16:20])
                if source in regions and to in regions:
                    due = time.monotonic() + delays[frozenset((regions[source], regions[to]))]
                    heapq.heappush(waiting, (due, devices[to], packet))
            while waiting and waiting[0][0] <= time.monotonic():
                with contextlib.suppress(OSError):  # The device of a machine may be down.
                    os.write(*heapq.heappop(waiting)[1:])

    thread = threading.Thread(target=carry, daemon=True)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
        for device in devices.values():
            os.close(device)


def _open_device(machine):
    with open("/proc/thread-self/ns/net") as own, open(f"/run/netns/{machine.id}") as theirs:
        enter_network(theirs)
        try:
            device = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", b"far", IFF_TUN_WITHOUT_HEADER))
        finally:
            enter_network(own)
    ip(f"-n {machine.id} link set far txqueuelen 10000 up")
    return device
