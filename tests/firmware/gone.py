"""Each failure of two servers and a witness that docs/use/witness.md names, in its order."""

from parties import Cluster, Party, Server, Witness, cluster, until
from trials import test


@test
def the_witness_is_gone() -> None:
    with cluster(Server, Server, Witness) as made:
        leader, follower, witness = with_leader_first(made)
        witness.kill()
        made.ask("add", "1")
        assert leader.told()["role"] == "leader" and leader.told()["copies"] == 2
        assert made.ask("get", of=follower) == "1"
        life = {it["id"]: it["incarnation"] for it in leader.told()["peers"]}[witness.id]
        witness.start()
        made.until_whole()
        assert witness.told()["incarnation"] == life, "it has its vote"


@test
def the_server_that_follows_is_gone() -> None:
    with cluster(Server, Server, Witness) as made:
        leader, follower, _ = with_leader_first(made)
        follower.kill()
        made.ask("add", "1")
        until(lambda: leader.told()["copies"] == 1, "warning of one copy")
        follower.start()
        made.until_whole()
        until(lambda: leader.told()["copies"] == 2, "second copy")


@test
def the_server_that_leads_is_gone() -> None:
    with cluster(Server, Server, Witness) as made:
        leader, follower, _ = with_leader_first(made)
        made.ask("add", "1")
        leader.kill()
        made.ask("add", "1")
        assert made.leader() is follower
        leader.start()
        made.until_whole()
        assert made.ask("get", of=leader) == "2"


@test
def both_servers_are_gone() -> None:
    with cluster(Server, Server, Witness) as made:
        leader, follower, _ = with_leader_first(made)
        follower.kill()
        made.ask("add", "1")
        leader.kill()
        follower.start()
        assert made.waits(), "the one that served last has a command that this one lacks"
        leader.start()
        assert made.ask("get") == "1"
        made.until_whole()


@test
def a_server_and_the_witness_are_gone() -> None:
    with cluster(Server, Server, Witness) as made:
        _, server, witness = with_leader_first(made)
        for first, second in ((server, witness), (witness, server)):
            server.kill()
            witness.kill()
            assert made.waits()
            first.start()
            made.ask("add", "1")
            second.start()
            made.until_whole()
        assert made.ask("get") == "2"


@test
def a_server_is_back_and_the_other_one_fails_before_it_has_caught_up() -> None:
    with cluster(Server, Server, Witness) as made:
        leader, late, _ = with_leader_first(made)
        late.kill()
        made.ask("add", "1")
        # It is there again, but hears no leader.
        leader.order(f"cut {late.id}")
        late.start()
        until(lambda: bool(late.status()), "server that is back")
        leader.kill()
        assert made.waits()
        leader.start()
        assert made.ask("get") == "1"
        made.until_whole()


@test
def a_witness_has_lost_its_store_and_a_server_fails_before_it_is_replaced() -> None:
    with cluster(Server, Server, Witness) as made:
        _, server, witness = with_leader_first(made)
        life = witness.told()["incarnation"]
        witness.kill()
        witness.lose_data()
        server.kill()
        witness.start()
        assert made.waits()
        server.start()
        until(lambda: made.voters().get(witness.id, life) != life, "witness that votes in its new life")
        server.kill()
        made.ask("add", "1")


def with_leader_first(made: Cluster) -> tuple[Server, Server, Party]:
    """The server that leads, the other one, and the witness."""
    first, second, witness = made.parties
    assert isinstance(first, Server) and isinstance(second, Server)
    return (first, second, witness) if made.leader() is first else (second, first, witness)
