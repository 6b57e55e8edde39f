"""Test handlers that use real libraries and services in the event injector."""

import textwrap

import pytest

from tests.support.client import eventually

SERVICES = {
    "asyncpg": "postgres",
    "psycopg": "postgres",
    "sqlalchemy": "postgres",
    "redis": "redis",
    "httpx": "web",
    "grpc": "rpc",
    "anyio": "postgres",
    "subprocess": "files",
}


@pytest.fixture(params=SERVICES)
def stored(request, monkeypatch):
    url, read = request.getfixturevalue(SERVICES[request.param])
    monkeypatch.setenv("LIBRARY", request.param)
    monkeypatch.setenv("SERVICE_URL", url)
    return read


@pytest.fixture
def op(stored, event_injector):
    return event_injector("handlers.py", real_io=True, load_once="tables")


def test_real_calls_take_no_virtual_time(op, stored):
    sizes = {f"shop-{size}": size for size in range(10)}
    for name, size in sizes.items():
        op.add("shops", name, spec={"size": size})
    op.drain()
    assert stored() == sizes
    op.advance(3600)
    assert {(call.outcome, call.duration) for call in op.calls()} == {("success", 0)}


@pytest.mark.parametrize("kill", [False, True])
def test_a_restart_in_the_middle_of_a_transaction(op, stored, kill):
    shop = op.add("shops", "books", spec={"size": 1, "delay": 10})
    op.drain()
    op.restart(kill=kill)
    op.modify(shop, {"spec": {"size": 2, "delay": 0}})
    op.drain()
    assert stored() == {"books": 2}


@pytest.mark.opkit_faults
def test_the_fault_search(op, stored):
    shop = op.add("shops", "books", spec={"size": 1})
    op.settle()
    assert stored() == {"books": 1}
    assert op.get(shop).status == {"size": 1}


@pytest.mark.parametrize("stored", ["asyncpg", "psycopg", "sqlalchemy"], indirect=True)
def test_a_handler_waits_for_the_connection_of_one_that_sleeps(op, stored):
    for name in "abc":
        op.add("shops", name, spec={"size": 1, "delay": 10})
    op.settle()
    assert sorted(call.duration for call in op.calls()) == [10, 10, 20]


@pytest.mark.parametrize("stored", ["asyncpg", "psycopg", "sqlalchemy"], indirect=True)
def test_replays_and_kills_leave_no_connection(op, stored, database):
    op.add("shops", "books", spec={"size": 1})
    op.check_converges()
    op.restart(kill=True)
    clients = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'"
    eventually(lambda: database[1].execute(clients).fetchone() == (1,))
    assert stored() == {"books": 1}


@pytest.fixture
def closed_connections(postgres, mocker):
    """Close the connections of killed operators, which would otherwise warn in whichever test collects them."""
    import psycopg

    connect = mocker.spy(psycopg, "connect")
    yield
    for connection in connect.spy_return_list:
        connection.close()


@pytest.mark.opkit_faults
@pytest.mark.usefixtures("closed_connections")
@pytest.mark.parametrize("connection", ["psycopg.connect(URL)", "contextlib.nullcontext(CONNECTION)"])
def test_a_kill_releases_the_row_lock_of_a_blocking_client(postgres, event_injector, tmp_path, connection):
    url, read = postgres
    source = f"""
        import contextlib, opkit, psycopg

        URL = {url!r}
        CONNECTION = psycopg.connect(URL)

        @opkit.shutdown()
        def disconnect():
            CONNECTION.close()

        @opkit.reconcile("shops.v1.example.com")
        def reconcile(name, cluster):
            with {connection} as connection:
                connection.execute("INSERT INTO shops VALUES (%s, 1) ON CONFLICT DO NOTHING", [name])
                cluster.apply(dict(apiVersion="v1", kind="ConfigMap", metadata=dict(name=name)))
                connection.commit()
    """
    (tmp_path / "blocking.py").write_text(textwrap.dedent(source))
    op = event_injector(tmp_path / "blocking.py", real_io=True)
    op.add("shops", "books")
    op.settle()
    assert read() == {"books": 1}
