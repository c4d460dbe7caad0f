"""The disk that holds the node's data folder, and outlives its machine."""

import os
import subprocess

from web import Failure

# The exit code of blkid for a device without a file system.
BLANK = 2
# The size of the disk when its file system was last grown.
SIZE_FILE = "/run/tributary-disk-size"


def provide(device, folder):
    """Formats the disk if it is blank, mounts it now and at each boot, and lets the file system grow with the disk."""
    if not os.path.exists(device):
        raise Failure(f"the disk {device} is not attached yet")
    with open(device, "rb") as disk:
        disk.read(1 << 20)  # blkid would call a disk blank that it cannot read.
        size = str(disk.seek(0, os.SEEK_END))
    if not os.path.ismount(folder):
        if subprocess.run(["blkid", "--probe", device], stdout=subprocess.DEVNULL).returncode == BLANK:
            print(f"Formatting the blank disk {device}.")
            run("mkfs.ext4", "-q", "-m", "0", device)
        mount(device, folder)
    with open(SIZE_FILE, "a+") as known:
        known.seek(0)
        if size not in known.read().split():
            run("resize2fs", device)
            print(size, file=known)


def mount(device, folder):
    os.makedirs(folder, exist_ok=True)
    with open("/etc/fstab", "a+") as table:
        table.seek(0)
        if folder not in table.read().split():
            print(f"{device} {folder} ext4 noatime,nofail 0 2", file=table)
    run("systemctl", "daemon-reload")
    run("mount", folder)


def run(*command):
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"{' '.join(command)} has failed: {done.stderr.strip()}")
