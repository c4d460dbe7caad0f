"""What install.sh needs of the binary: the served release, turns, health, and readiness. `make machines` runs the script itself."""
import os
import shutil
import socket
import subprocess

import lib
from fleet import ADMIN, Fleet

SCRIPT = 'echo "$@" "$(cat)"\n'


def walk(report, directory):
    release = os.path.join(directory, "release")
    os.makedirs(os.path.join(release, "bin"))
    binary = shutil.copy(lib.default_binary(), os.path.join(release, "bin", "tributary"))
    with Fleet(directory, "abc", binary=binary, store={"shards": 4}) as fleet:
        edge = fleet.add_edge("eu-1")
        with report.check("a node tells systemd when it is ready"), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
            systemd.bind(os.path.join(directory, "notify"))
            systemd.settimeout(30)
            os.environ["NOTIFY_SOCKET"] = systemd.getsockname()
            fleet.start(fleet.cores[0])
            del os.environ["NOTIFY_SOCKET"]
            assert systemd.recv(100) == b"READY=1\n"
        fleet.start(*fleet.cores[1:], edge)
        fleet.settle()
        check_line(report, fleet.cores[0], release)
        check_turns(report, fleet)


def check_line(report, core, release):
    with report.check("the line of a token runs the script of the core only if its hash is right, by curl and by wget"):
        assert core.ctl("edge", "token")["install"] is None, "there is no archive yet"
        write(os.path.join(release, "install.sh"), SCRIPT)
        write(os.path.join(release, "tributary.tar.gz"), "archive" * 100_000)
        answer = core.ctl("edge", "token")
        hash_of_archive = shell(f"curl -sk https://localhost:{core.port(ADMIN)}/tributary.tar.gz | sha256sum").stdout.split()[0]
        for without in ("curl", "wget"):
            said = shell(f"{without}() {{ false; }}; {answer['install']}").stdout
            assert said == f"edge --join {','.join(answer['join'])} --sha256 {hash_of_archive} --token-file - {answer['token']}\n", said
        write(os.path.join(release, "install.sh"), SCRIPT + "# changed\n")
        changed = shell(answer["install"])
        assert changed.returncode and answer["token"] not in changed.stdout


def check_turns(report, fleet):
    (first, second, third), [edge] = fleet.cores, fleet.edges

    def ask(node, *words):
        """Returns the reason for a refusal, or nothing."""
        done = subprocess.run([fleet.binary, "installer", "--data", node.data, "--port-offset", str(node.offset), *words], capture_output=True, text=True)
        return done.stderr if done.returncode else ""

    def granted(node, *words):
        assert not (refusal := ask(node, "--wait", "30s", *words)), refusal

    with report.check("cores take turns while all is well, and edges follow"):
        for node in (*fleet.cores, edge):
            granted(node, "report", "a1", "--automatic")
        granted(first, "acquire-lock", "b2")
        assert "turn of core/core-1" in ask(second, "acquire-lock", "b2") and "core-1" in ask(edge, "acquire-lock", "b2")
        granted(first, "report", "b2", "--automatic")
        third.kill()
        lib.eventually(20, lambda: not first.ctl("status")["well"] or None)
        assert "a core is away" in ask(second, "acquire-lock", "b2")
        fleet.start(third)
        for node in (second, third, edge):
            granted(node, "acquire-lock", "b2")
            granted(node, "report", "b2", "--automatic")
        assert {node["release"] for node in first.ctl("upgrade", "status", "--wait")["nodes"]} == {"b2"}
    with report.check("a release that has failed is reported, and tried again only on request"):
        granted(second, "acquire-lock", "c3")
        granted(second, "report", "c3", "--failure", "it ends")
        assert "has failed on core/core-2" in second.refusal("upgrade", "status", "--wait")
        assert "it ends" in ask(third, "--wait", "30s", "acquire-lock", "c3")
        third.ctl("upgrade", "retry")
        granted(third, "acquire-lock", "c3")
    with report.check("tributary health tells a healthy edge from one without cores, and from none"):
        health = lambda *flags: shell(" ".join([fleet.binary, "health", "--port-offset", str(edge.offset), *flags]))  # noqa: E731
        lib.eventually(30, lambda: health("--strict").returncode == 0 or None)
        for core in fleet.cores:
            core.stop()
        lib.eventually(60, lambda: "core: no core takes" in health("--strict").stderr or None, every=0.5)
        assert health().returncode == 0
        edge.kill()
        assert "no node answers" in health().stderr


def shell(script):
    return subprocess.run(["sh"], input=script, capture_output=True, text=True, timeout=60)


def write(path, text):
    with open(path, "w") as file:
        file.write(text)
