"""A restore outlasts a bucket that fails, a kill, and a start without its flags."""

from testing.harness import otlp
from testing.harness.buckets import Folder
from testing.harness.client import CALLS
from testing.harness.server import Server, quick
from testing.harness.waiting import eventually


def test_a_restore_remembers_its_source_and_waits_for_it(tmp_path):
    with Folder(tmp_path) as bucket:
        old = bucket.config | {"url": f"file://{tmp_path}/old"}
        new = bucket.config | {"url": f"file://{tmp_path}/new"}
        with Server(tmp_path / "original", config=quick(backup=old), role="core") as core:
            core.flags = ("--init",)
            core.start()
            otlp.send(core, otlp.spans(7, "shop", "pay"))
            core.await_total(f"sum({CALLS})", 7)
            core.ctl("backup", "create")

        # The plan does not read the tables, so the restore stops only after it has begun.
        tables = {file: file.read_bytes() for file in tmp_path.glob("old/tables/*/*")}
        for file, content in tables.items():
            file.write_bytes(bytes(len(content)))
        with Server(tmp_path / "restored", config=quick(backup=new), role="core") as core:
            core.flags = "--restore", old["url"], "--take-over"
            core.spawn()
            assert core.wait() == 1
            assert "the plan is to restore" in core.log.read_text() and "--accept-loss" in core.log.read_text()
            for file, content in tables.items():
                file.write_bytes(content)

            # A link to itself makes requests fail, as in an outage.
            folder = tmp_path / "old/tables"
            aside = folder.rename(tmp_path / "aside")
            folder.symlink_to(folder)
            core.flags = ()
            for _ in range(2):
                core.kill()
                core.log.unlink()
                core.spawn()
                eventually(lambda: core.log.read_text().count("has failed, and is repeated") >= 2)
            link = tmp_path / "link"
            link.symlink_to(aside)
            link.rename(folder)
            core.await_ready()
            core.await_total(f"sum({CALLS})", 7)
