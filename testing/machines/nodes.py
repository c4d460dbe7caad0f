"""The nodes on the machines, as clients see them."""
import ssl

import lib
import otlp


def client(name, address, key, authority):
    """The certificate of an edge has the name of its balancer, which does not exist here."""
    tls = ssl.create_default_context(cadata=authority)
    tls.check_hostname = False
    node = lib.Server("", 0, binary="none").with_key(key, tls)
    node.name, node.host = name, address
    return node


def once_up(call, seconds=300):
    """Repeats a call while it fails."""

    def attempt():
        try:
            return call() or True
        except OSError as error:
            raise AssertionError(error) from None

    return lib.eventually(seconds, attempt, every=0.3)


def send_and_await(edges, core, name):
    """Sends a span to each edge, and waits until the core answers with all of them."""
    for edge in edges:
        spans = otlp.spans(1, "machines", name)
        once_up(lambda: otlp.send(edge, spans))
    return once_up(lambda: lib.counted(core, f'sum by (region) ({lib.CALLS}{{span_name="{name}"}})', len(edges)))
