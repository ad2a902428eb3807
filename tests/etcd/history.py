"""Checks that a history of one key is linearizable.

Values are unique and the key's version counts its writes, so every response names its place in the order.
"""

from dataclasses import dataclass
from itertools import pairwise

from cluster import Json, decode


@dataclass(frozen=True, order=True)
class State:
    version: int
    revision: int
    value: str

    @staticmethod
    def of(record: Json) -> "State":
        return State(int(record["version"]), int(record["mod_revision"]), decode(record["value"]))


@dataclass
class Operation:
    began: float
    ended: float = float("inf")
    # What a put or swap tries to write, and the revision that a swap expects.
    value: str | None = None
    expected: int | None = None
    # What it read or replaced, and what it wrote. Without `saw`, the outcome is unknown.
    saw: State | None = None
    wrote: State | None = None
    was_refused: bool = False


def check(history: list[Operation], watched: list[State]) -> None:
    states = sorted({*watched, *(state for it in history for state in (it.saw, it.wrote) if state)})
    writers = {it.value: it for it in history if it.value}
    assert len({state.value for state in states}) == len(states), "a write took effect twice"
    for before, after in pairwise(states):
        assert before.version < after.version and before.revision < after.revision, f"forked: {before}, {after}"
        writer = writers[after.value]
        assert not writer.was_refused and (writer.wrote or not writer.saw), f"a failed write took effect: {writer}"
        if after.version == before.version + 1:
            assert writer.expected in (None, before.revision), f"swapped the wrong revision: {writer}"
    unknown = sum(not it.saw and not it.was_refused for it in writers.values())
    assert states[-1].version - states[0].version < len(states) + unknown, "more versions than writes"

    # A read of version N comes after the write of N, and before that of N + 1.
    places = [(2 * state.version, writers[state.value]) for state in states[1:]]
    for it in history:
        if it.saw and not it.wrote:
            assert it.expected != it.saw.revision, f"a swap failed without a reason: {it}"
            places.append((2 * it.saw.version + 1, it))
    latest = float("-inf")
    for _, it in sorted(places, key=lambda place: (place[0], place[1].began)):
        assert it.ended >= latest, f"ended before an operation began that precedes it: {it}"
        latest = max(latest, it.began)
