"""`ctl` ends quietly if the reader of its output is gone, but not if a core closes the connection."""

import os
import socketserver
import subprocess
import threading

from testing.harness import ports
from testing.harness.server import Server, quick, tributary


def test_closed_connection_is_an_error_with_a_message():
    with socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler) as closing:
        threading.Thread(target=closing.serve_forever, daemon=True).start()
        address = f"127.0.0.1:{closing.server_address[1]}"
        # Whether ctl writes after the reset is a race.
        codes = {tributary("ctl", "status", "--address", address, fails=True).returncode for _ in range(30)}
        closing.shutdown()
    assert codes == {1}


def test_closed_output_ends_without_a_message(tmp_path):
    reader, writer = os.pipe()
    os.close(reader)
    with Server(tmp_path, config=quick()) as server, open(writer) as output:
        server.start()
        command = [server.binary, "ctl", "status", "--address", f"localhost:{server.port(ports.ADMIN)}"]
        done = subprocess.run(command, stdout=output, stderr=subprocess.PIPE, cwd=tmp_path, timeout=60)
    assert (done.returncode, done.stderr) == (141, b"")
