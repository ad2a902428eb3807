"""The stores that the benchmarks of large clusters write."""

import dataclasses
import json

from clusters import Request

KEY_BYTES = 12


@dataclasses.dataclass(frozen=True)
class Store:
    title: str
    keys: int
    value_bytes: int
    keys_per_write: int

    @property
    def megabytes(self) -> float:
        return self.keys * (KEY_BYTES + self.value_bytes) / 1e6

    @property
    def megabytes_per_write(self) -> float:
        return self.keys_per_write * (KEY_BYTES + self.value_bytes) / 1e6

    def request(self, number: int) -> Request:
        """One of the transactions that set all keys in order, again and again."""
        value, first = json.dumps("v" * self.value_bytes), number * self.keys_per_write
        keys = (f"{(first + step) % self.keys:0{KEY_BYTES}}" for step in range(self.keys_per_write))
        steps = ",".join(f'{{"op":"set","key":"{key}","value":{value}}}' for key in keys)
        return Request("POST", "/v1/txn", f"[{steps}]".encode())


STORES = {
    "60MB": Store("60 MB, 6 KB values", 10_000, 6000, 50),
    "600MB": Store("600 MB, 6 KB values", 100_000, 6000, 50),
    "small": Store("60 MB, a million keys", 1_000_000, 48, 1000),
    "2GiB": Store("2 GiB, 6 KB values", 350_000, 6000, 50),
}
