"""What the checks with a browser share. Each has a part in JavaScript, whose functions it calls."""
import contextlib
import json
import os
import subprocess
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
TESTING = os.path.dirname(HERE)
sys.path[1:1] = [os.path.join(TESTING, "rules"), os.path.join(TESTING, "e2e"), os.path.join(TESTING, "bench", "peers")]

import lib  # noqa: E402


@contextlib.contextmanager
def browser(script, server, pictures=None):
    """Runs Chromium for the page of a server, and yields a function that calls those of the script by name."""
    command = ["node", os.path.join(HERE, script), f"http://localhost:{server.port(lib.API)}/", pictures or ""]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def call(name, *arguments):
            print(json.dumps([name, *arguments]), file=process.stdin, flush=True)
            answer = json.loads(process.stdout.readline() or '{"error": "The browser has ended."}')
            assert "error" not in answer, answer["error"]
            return answer.get("result")

        yield call
