"""A second network namespace that is a round trip away: two TUN devices, and a thread that delays each packet.

A relay of TCP streams would not do, because it completes the handshakes of TCP at once. Many kernels lack netem.
"""

import asyncio
import fcntl
import os
import struct
import subprocess
import sys
import threading
from contextlib import ExitStack

NEAR, FAR = "10.77.0.1", "10.77.0.2"
MTU = 1500
# From linux/if_tun.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000


class Link:
    """Must be created in a network namespace of its own."""

    def __init__(self, round_trip_s: float, stack: ExitStack):
        # `cat` keeps the namespace, and ends with this process.
        holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        stack.enter_context(holder)
        assert holder.stdin and holder.stdout
        holder.stdin.write(b"\n")
        holder.stdout.readline()
        # The start of a command that runs in the far namespace.
        self.far = ["nsenter", f"--net=/proc/{holder.pid}/ns/net"]
        near, far = create_device("near"), create_device("far")
        subprocess.run(["ip", "link", "set", "far", "netns", str(holder.pid)], check=True)
        for prefix, device, address in [([], "near", NEAR), (self.far, "far", FAR)]:
            for command in ["link set lo up", f"address add {address}/24 dev {device}", f"link set {device} up"]:
                subprocess.run([*prefix, "ip", *command.split()], check=True)

        loop = asyncio.new_event_loop()

        def relay(source: int, destination: int) -> None:
            loop.call_later(round_trip_s / 2, os.write, destination, os.read(source, MTU))

        loop.add_reader(near, relay, near, far)
        loop.add_reader(far, relay, far, near)
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.call_soon_threadsafe, loop.stop)


def enter_namespace() -> None:
    """Runs the script again in a new network namespace, with the further argument --in-namespace."""
    unshare = ["unshare", "--net", *([] if os.geteuid() == 0 else ["--map-root-user"])]
    os.execvp("unshare", [*unshare, sys.executable, "-B", *sys.argv, "--in-namespace"])


def create_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return device
