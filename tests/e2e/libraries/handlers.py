"""Store each Shop's size in a real service, through the library that the variable LIBRARY names."""

import asyncio
import contextlib
import os

import opkit

SHOPS = "shops.v1.example.com"
URL = os.environ["SERVICE_URL"]
UPSERT = "INSERT INTO shops VALUES ({}, {}) ON CONFLICT (name) DO UPDATE SET size = excluded.size"


# Each client yields a function that stores a size. SQL clients hold the row's lock while they await `meanwhile`.


async def with_asyncpg():
    import asyncpg

    async def store(name, size, meanwhile):
        async with pool.acquire() as connection, connection.transaction():
            await connection.execute(UPSERT.format("$1", "$2"), name, size, timeout=5)
            await meanwhile()

    async with asyncpg.create_pool(URL, min_size=1, max_size=2) as pool:
        yield store


async def with_psycopg():
    from psycopg_pool import AsyncConnectionPool

    async def store(name, size, meanwhile):
        async with pool.connection() as connection:
            await connection.execute(UPSERT.format("%s", "%s"), (name, size))
            await meanwhile()

    async with AsyncConnectionPool(URL, min_size=1, max_size=2, open=False) as pool:
        yield store


async def with_sqlalchemy():
    from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
    from tables import Shop

    async def store(name, size, meanwhile):
        async with AsyncSession(engine) as session, session.begin():
            await session.merge(Shop(name=name, size=size))
            await session.flush()
            await meanwhile()

    engine = create_async_engine(URL.replace("postgresql:", "postgresql+asyncpg:"), pool_size=2, max_overflow=0)
    yield store
    await engine.dispose()


async def with_redis():
    import redis.asyncio

    async def store(name, size, meanwhile):
        await client.hset("shops", name, size)
        await meanwhile()

    async with redis.asyncio.from_url(URL, socket_timeout=5) as client:
        yield store


async def with_httpx():
    import httpx

    async def store(name, size, meanwhile):
        (await client.put(f"{URL}/{name}/{size}")).raise_for_status()
        await meanwhile()

    async with httpx.AsyncClient(trust_env=False, verify=False) as client:
        yield store


async def with_grpc():
    import grpc

    async def store(name, size, meanwhile):
        await channel.unary_unary("/Shops/Put")(f"{name}/{size}".encode(), timeout=5)
        await meanwhile()

    async with grpc.aio.insecure_channel(URL, [("grpc.enable_http_proxy", 0)]) as channel:
        yield store


async def with_anyio():
    import anyio
    import psycopg

    def write(name, size):
        with psycopg.connect(URL) as connection:
            connection.execute(UPSERT.format("%s", "%s"), (name, size))

    async def store(name, size, meanwhile):
        await anyio.to_thread.run_sync(write, name, size)
        await meanwhile()

    yield store


async def with_subprocess():
    async def store(name, size, meanwhile):
        pipes = {"stdin": asyncio.subprocess.PIPE, "stdout": asyncio.subprocess.PIPE}
        process = await asyncio.create_subprocess_exec("tee", f"{URL}/{name}", **pipes)
        await asyncio.wait_for(process.communicate(str(size).encode()), 5)
        await meanwhile()

    yield store


@opkit.startup()
async def connect(memo):
    memo.stack = contextlib.AsyncExitStack()
    client = contextlib.asynccontextmanager(globals()[f"with_{os.environ['LIBRARY']}"])
    memo.store = await memo.stack.enter_async_context(client())


@opkit.shutdown()
async def disconnect(memo):
    await memo.stack.aclose()


@opkit.reconcile(SHOPS)
async def reconcile(name, spec, memo, cluster, patch):
    async def meanwhile():
        await asyncio.sleep(spec.get("delay", 0))
        await cluster.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})

    await memo.store(name, spec["size"], meanwhile)
    patch.status["size"] = spec["size"]
