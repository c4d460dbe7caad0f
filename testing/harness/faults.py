"""Faults that last as long as a `with` block. Most of them need root."""

import contextlib
import ctypes
import itertools
import os
import re
import signal
import socket
import threading
import time
from pathlib import Path

from testing.harness import tools
from testing.harness.ports import ADMIN, LINK, SELF_METRICS
from testing.harness.processes import run
from testing.harness.server import FIRST_EDGE_GROUP, Server

CLONE_FS, CLONE_NEWNS, CLONE_NEWNET = 0x200, 0x20000, 0x40000000
# Faults may overlap, so each has a table of its own in the firewall.
_table_numbers = itertools.count()


@contextlib.contextmanager
def isolated():
    """Moves this thread, and all that it starts, into new network and mount namespaces.

    Only loopback exists there, so install programs beforehand. Firewall rules and mounts end with the namespaces.
    """
    tools.require(ip="iproute2", nft="nftables")
    libc, directory = ctypes.CDLL(None, use_errno=True), os.getcwd()
    with open("/proc/thread-self/ns/net") as network, open("/proc/thread-self/ns/mnt") as mounts:
        if libc.unshare(CLONE_NEWNET | CLONE_NEWNS):
            raise OSError(ctypes.get_errno(), "the namespaces cannot be created")
        try:
            run(["mount", "--make-rprivate", "/"])
            run(["ip", "link", "set", "lo", "up"])
            Server.edges_have_own_groups = True
            yield
        finally:
            Server.edges_have_own_groups = False
            # A thread can change its mount namespace only if it shares its working directory with no other thread.
            if libc.unshare(CLONE_FS) or libc.setns(mounts.fileno(), 0) or libc.setns(network.fileno(), 0):
                raise OSError(ctypes.get_errno(), "the namespaces cannot be left")
            os.chdir(directory)


def enter_network(namespace):
    """Moves this thread, and all that it starts, into the network namespace that an open file stands for."""
    if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
        raise OSError(ctypes.get_errno(), f"cannot enter {namespace.name}")


@contextlib.contextmanager
def killed(node):
    node.kill()
    yield
    node.start()


@contextlib.contextmanager
def paused(node):
    node.process.send_signal(signal.SIGSTOP)
    yield
    node.process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def throttled(node, share):
    """Lets a node run only for this share of each second."""
    over = threading.Event()

    def throttle():
        while not over.wait(share):
            with paused(node):
                time.sleep(1 - share)

    throttler = threading.Thread(target=throttle)
    throttler.start()
    try:
        yield
    finally:
        over.set()
        throttler.join()


def partitioned(node):
    """Drops all packets between this node and the others, while clients still reach it. Use it inside `isolated`."""
    if node.role == "edge":
        return _dropped(_from_edge(node, f"th dport {_ports_of(node.cluster.cores, LINK, ADMIN)}"))
    ports = _udp_ports(node)
    from_edges = f"meta skgid >= {FIRST_EDGE_GROUP} tcp dport {node.port(ADMIN)}"
    return _dropped(f"udp dport {ports}", f"udp sport {ports}", from_edges)


def udp_blocked(edge, above_bytes=0):
    """Drops an edge's datagrams, or only the large ones. Use it inside `isolated`."""
    return _dropped(_from_edge(edge, f"meta l4proto udp meta length > {above_bytes}"))


def confined(edge, port):
    """Lets an edge connect to one TCP port only. Use it inside `isolated`."""
    opening = f"tcp flags & (syn | ack) == syn tcp dport != {{ {port}, {edge.port(SELF_METRICS)} }}"
    return _dropped(_from_edge(edge, "meta l4proto udp"), _from_edge(edge, opening))


def link_broken(one, other, percent=100, both_ways=True):
    """Drops this share of the packets from one node to the other, and of those back. Use it inside `isolated`."""
    directions = [(one, other), (other, one)] if both_ways else [(one, other)]
    chance = f"numgen random mod 100 < {percent}" if percent < 100 else ""
    return _dropped(
        *(f"udp sport {_udp_ports(source)} udp dport {_udp_ports(to)} {chance}" for source, to in directions)
    )


@contextlib.contextmanager
def _dropped(*matches):
    """Packets are marked when they leave, and dropped when they arrive, so that the sender gets no error."""
    rules = " ".join(f"{match} meta mark set 1;" for match in matches)
    output = f"chain output {{ type filter hook output priority 0; {rules} }}"
    arrival = "chain input { type filter hook input priority 0; meta mark 1 drop; }"
    table = f"partition{next(_table_numbers)}"
    run(["nft", "-f", "-"], input=f"table inet {table} {{ {output}; {arrival}; }}\n")
    yield
    run(["nft", "delete", "table", "inet", table])


def _from_edge(edge, match):
    """An edge has a new port for each connection, so its packets are known by its group."""
    return f"meta skgid {FIRST_EDGE_GROUP + edge.offset} {match}"


def _ports_of(nodes, *ports):
    return f"{{ {', '.join(str(node.port(port)) for node in nodes for port in ports)} }}"


def _udp_ports(node):
    """The UDP ports of a node, as a set of nftables."""
    ports = re.findall(rf":(\d+) .*pid={node.process.pid},", run(["ss", "-Huanp"]).stdout)
    return f"{{ {', '.join(ports)} }}"


def mount_small_disk(node, mib):
    """Puts the data folder of a new node on a file system in memory. Use it inside `isolated`."""
    disk = node.directory / "disk"
    disk.mkdir(parents=True)
    run(["mount", "-t", "tmpfs", "-o", f"size={mib}m", "tmpfs", disk])
    node.data = disk / "data"


@contextlib.contextmanager
def disk_full(node):
    """Fills the disk of `mount_small_disk`, and keeps taking whatever space the node frees."""
    ballast, over = Path(node.directory, "disk", "ballast"), threading.Event()

    def keep_full():
        with ballast.open("wb") as file:
            while not over.wait(0.015):
                space = os.statvfs(ballast)
                with contextlib.suppress(OSError):  # The disk is already full.
                    os.posix_fallocate(file.fileno(), ballast.stat().st_size, space.f_bavail * space.f_frsize)

    filler = threading.Thread(target=keep_full)
    filler.start()
    try:
        yield
    finally:
        over.set()
        filler.join()
        ballast.unlink()


class LossyProxy:
    """A TCP proxy that can hold back responses and then lose them.

    A request whose response is lost is on disk but not acknowledged. A kill at a random time rarely produces one.
    """

    def __init__(self, port, to_port):
        self.port, self.to_port, self.sockets = port, to_port, []
        self.passing, self.has_held = threading.Event(), threading.Event()

    def open(self):
        self.passing.set()
        self.sockets.append(listener := socket.create_server(("127.0.0.1", self.port)))
        threading.Thread(target=self._accept, args=(listener,), daemon=True).start()

    def hold_responses(self):
        self.has_held.clear()
        self.passing.clear()

    def close(self):
        """Closes all connections and stops listening, as a node that is down would."""
        while self.sockets:
            _close(self.sockets.pop(0))
        self.passing.set()

    def _accept(self, listener):
        with contextlib.suppress(OSError):  # The proxy is closed, or the node is down and the proxy about to close.
            while True:
                self.sockets.append(client := listener.accept()[0])
                self.sockets.append(node := socket.create_connection(("127.0.0.1", self.to_port)))
                for direction in ((client, node, False), (node, client, True)):
                    threading.Thread(target=self._copy, args=direction, daemon=True).start()

    def _copy(self, source, sink, is_response):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(1 << 16):
                if is_response and not self.passing.is_set():
                    self.has_held.set()
                    self.passing.wait()
                sink.sendall(chunk)
        if is_response:
            self.passing.wait()
        _close(source)
        _close(sink)


def _close(connection):
    with contextlib.suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)
    connection.close()
