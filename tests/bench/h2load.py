"""Load on etcd's gRPC API, from h2load."""

import re
import subprocess
import sys

from clusters import Cluster


def load_grpc(
    cluster: Cluster, method: str, message: bytes, load: list[str], node: int | None = None
) -> tuple[int, int, float]:
    """Loads a node, by default the leader. Returns the numbers of successes and errors, and the seconds."""
    port, body = cluster.ports[cluster.leader() if node is None else node], cluster.directory / "body"
    body.write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
    command = ["h2load", f"-d{body}", "-Hcontent-type: application/grpc", "-Hte: trailers"]
    command += [f"-H{name}: {value}" for name, value in cluster.headers.items()]
    url = f"http://127.0.0.1:{port}/etcdserverpb.{method}"

    def run(options: list[str]) -> tuple[int, int, float]:
        output = subprocess.check_output([*command, *options, url], text=True)
        found = re.search(r"finished in ([\d.]+)(m?u?)s.*?(\d+) done.*\((\d+)\) data", output, re.DOTALL)
        if not found:
            sys.exit(f"h2load printed:\n{output}")
        return int(found[3]), int(found[4]), float(found[1]) / {"": 1, "m": 1e3, "u": 1e6}[found[2]]

    # gRPC's errors have status 200 and no data. Responses only get longer, as revisions grow.
    length = run(["-n1"])[1]
    if length == 0:
        sys.exit(f"{method} fails at port {port}")
    done, data, elapsed = run(load)
    good = min(done, data // length)
    return good, done - good, elapsed


def field(number: int, data: bytes) -> bytes:
    """A protobuf field of less than 16 KiB."""
    length = [len(data)] if len(data) < 128 else [len(data) % 128 + 128, len(data) // 128]
    return bytes([number << 3 | 2, *length]) + data
