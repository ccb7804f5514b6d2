"""A file system in a file, which can fill up or lose its power. Needs root."""

import os
import time

from .hosts import run


class Disk:
    def __init__(self, file: str, mount: str, kind: str, mib: int) -> None:
        self.file = file
        self.mount = mount
        self.kind = kind

        os.makedirs(mount, exist_ok=True)
        with open(file, "wb") as image:
            image.truncate(mib << 20)
        run(f"mkfs.{kind}", "-q", *(["-f"] if kind == "xfs" else ["-F", "-m", "0"]), file)
        self.attach()

    def attach(self) -> None:
        # A copy of the mount in another namespace keeps the file system alive, and it would come back shut down.
        end = time.time() + 300
        while run("losetup", "--associated", self.file):
            if time.time() > end:
                raise RuntimeError(f"{self.file} is still mounted in another namespace")
            time.sleep(0.05)
        run("mount", "-o", "loop", self.file, self.mount)
        # The removal of the filler may have been lost with the power.
        self.free()

    def detach(self) -> None:
        for _ in range(50):
            try:
                run("umount", self.mount)
                return
            except RuntimeError:
                time.sleep(0.1)
        raise RuntimeError(f"{self.mount} cannot be unmounted")

    def lose_power(self) -> None:
        run("xfs_io", "-x", "-c", "shutdown", self.mount)

    def room(self) -> int:
        space = os.statvfs(self.mount)
        return space.f_bavail * space.f_frsize

    def fill(self) -> None:
        with open(f"{self.mount}/filler", "wb") as filler:
            try:
                os.posix_fallocate(filler.fileno(), 0, max(self.room() - (64 << 10), 1))
            except OSError:
                pass

    def free(self) -> None:
        if os.path.exists(f"{self.mount}/filler"):
            os.remove(f"{self.mount}/filler")

    def close(self) -> None:
        run("umount", "-l", self.mount, check=False)
