"""A long, thin line for UDP and TCP, with the kernel's own congestion control at both ends."""

import collections
import fcntl
import heapq
import itertools
import os
import random
import select
import struct
import threading
import time

from testing.harness.processes import run

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
# The line drops packets once its queue holds this many seconds.
QUEUE_SECONDS = 0.2


class Line:
    """Makes this machine reachable as `ADDRESS`, through a TUN device. Use it inside `faults.isolated`.

    Each packet to that address comes back with its source and its destination swapped, which changes no checksum.
    Packets to `server_ports` share one direction of the line, and all others the other one.
    """

    ADDRESS = "198.18.9.2"

    def __init__(self, server_ports, round_trip_ms, mbit, loss_percent=0):
        self.server_ports, self.delay = server_ports, round_trip_ms / 2000
        self.bytes_per_second, self.loss = mbit * 1e6 / 8, loss_percent / 100
        self.bytes = 0  # in both directions, with IP headers
        self.blocked_ports = set()  # Packets to these are dropped, and not counted.
        self._over = threading.Event()

    def __enter__(self):
        self._device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self._device, TUNSETIFF, struct.pack("16sH", b"line", IFF_TUN | IFF_NO_PI))
        run(["ip", "address", "add", "198.18.9.1/24", "dev", "line"])
        run(["ip", "link", "set", "line", "up"])
        self._thread = threading.Thread(target=self._carry)
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._over.set()
        self._thread.join()
        os.close(self._device)

    def _carry(self):
        under_way, order, free_at = [], itertools.count(), collections.Counter()
        while not self._over.is_set():
            wait = max(0, under_way[0][0] - time.monotonic()) if under_way else 0.1
            if select.select([self._device], [], [], wait)[0]:
                packet, now = os.read(self._device, 65536), time.monotonic()
                port = int.from_bytes(packet[22:24], "big")
                is_upward, is_ipv4 = port in self.server_ports, packet[0] == 0x45
                if is_ipv4 and port not in self.blocked_ports and free_at[is_upward] - now <= QUEUE_SECONDS:
                    self.bytes += len(packet)
                    free_at[is_upward] = max(free_at[is_upward], now) + len(packet) / self.bytes_per_second
                    if random.random() >= self.loss:
                        swapped = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]
                        heapq.heappush(under_way, (free_at[is_upward] + self.delay, next(order), swapped))
            while under_way and under_way[0][0] <= time.monotonic():
                os.write(self._device, heapq.heappop(under_way)[2])
