"""The TCP proxy in front of each service and database."""

import contextlib
import select
import socket
import threading
import time

# The latency of a network in one direction. Without it, a round trip would cost almost nothing.
LATENCY_SECONDS = 0.0005


class Proxy:
    """Relays connections while it is open.

    `impair` is called before each request and each response is passed on. It may sleep, or raise a `ConnectionError`.
    """

    def __init__(self, address, upstream):
        self.address, self.upstream = address, upstream
        self.impair, self.sockets = None, set()

    def open(self):
        listener = socket.create_server(self.address)
        self.sockets.add(listener)
        threading.Thread(target=self._accept, args=[listener], daemon=True).start()

    def close(self):
        """Stops listening, and ends all connections."""
        for connection in list(self.sockets):
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _accept(self, listener):
        with listener, contextlib.suppress(OSError):
            while True:
                client, _ = listener.accept()
                self.sockets.add(client)
                threading.Thread(target=self._serve, args=[client], daemon=True).start()
        self.sockets.discard(listener)

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(self.upstream) as server:
            for connection in (client, server):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._relay({client: server, server: client})
        self.sockets.discard(client)

    def _relay(self, peers):
        last_sender = None
        while True:
            sender = select.select(list(peers), [], [])[0][0]
            chunk = sender.recv(1 << 16)
            if not chunk:
                return
            if sender is not last_sender:
                time.sleep(LATENCY_SECONDS)
                if impair := self.impair:
                    impair()
            last_sender = sender
            peers[sender].sendall(chunk)
