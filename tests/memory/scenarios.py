"""The loads. Each offers `offered` bytes, and fails unless it has reached its limit and the node still serves."""

import asyncio
import hashlib
import json
from collections.abc import Awaitable
from pathlib import Path

from clients import Client, count_statuses, share_work
from postgres_server import start_postgres
from trial import Trial

KIB = 1 << 10
MIB = 1 << 20

FAST_CLIENTS = 8
REFUSAL_SECONDS = 10


def require(condition: object, what: str) -> None:
    if not condition:
        raise RuntimeError(f"expected {what}")


def script_tables(count: int) -> str:
    return "".join(f'[function.script-{number}]\nsource = "script.js"\n' for number in range(count))


async def cache_replies(trial: Trial, offered: int, size: int) -> None:
    """The first half of the slow clients ask for stored replies, and the others for new ones."""
    count = offered // size
    trial.deploy()
    fast = await trial.connect(FAST_CLIENTS)
    slow = await trial.connect(count if trial.is_slow else 0, is_slow=True)
    await fast[0].call(f"GET /cached/{size}/first")
    await trial.start_measuring()

    async def request(client: Client, number: int) -> None:
        target = f"GET /cached/{size}/{number}"
        if not slow or number < count // 2:
            await client.call(target)
        if slow:
            slow[number].send(target)

    await share_work(fast, count, request)
    if slow:
        statuses = await count_statuses(slow, REFUSAL_SECONDS)
        return require(statuses[200] > count // 2, f"more responses than {statuses}")
    for number, status in ((count - 1, "hit"), (0, "miss")):
        head = await fast[0].call(f"GET /cached/{size}/{number}")
        require(status in head.headers["cache-status"], f"a {status} for reply {number}")


async def cache_compressed_forms(trial: Trial, offered: int) -> None:
    """The content is random, so each form is as large as its reply. Slow clients hold the forms."""
    size = 4 * MIB
    count = offered // (2 * size)
    trial.deploy()
    fast = await trial.connect(FAST_CLIENTS)
    slow = await trial.connect(count if trial.is_slow else 0, is_slow=True)
    await fast[0].call(f"GET /compressed/{size}/first")
    await trial.start_measuring()

    async def request(client: Client, number: int) -> None:
        target = f"GET /compressed/{size}/{number}"
        # Only a stored form has a length.
        for _ in range(20):
            if "content-length" in (await client.call(target, coding="zstd")).headers:
                break
        else:
            require(trial.is_slow, f"a stored form of reply {number}")
        if slow:
            slow[number].send(target, coding="zstd")

    await share_work(fast, count, request)


async def flood_purges(trial: Trial, offered: int) -> None:
    namespaces = [f"flood-{number}" for number in range(8)]
    for namespace in namespaces:
        trial.node.run("deploy", "site", "--assets", str(Path(__file__).parent / "project/origin"), "-n", namespace)
    clients = await trial.connect(FAST_CLIENTS, "api")
    body = json.dumps({"urls": [f"/{number}/{'x' * 200}" for number in range(100)]}).encode()
    await clients[0].call(f"POST /v1/cache/purge?namespace={namespaces[0]}", body)
    await trial.start_measuring()

    def purge(api: Client, number: int) -> Awaitable[object]:
        return api.call(f"POST /v1/cache/purge?namespace={namespaces[number % len(namespaces)]}", body)

    await share_work(clients, offered // len(body), purge)


async def deploy_site(api: Client, name: str, file_count: int, file_size: int) -> int:
    """The files overlap, so that a small archive holds a large site. Returns the size of its index."""
    files = {f"/{at}.bin": {"tag": f"{at:016x}", "plain": {"at": at, "size": file_size}} for at in range(file_count)}
    index = json.dumps({"redirects": f"/{name} / 301", "files": files}, separators=(",", ":")).encode()
    archive = b"x" * (file_count + file_size) + index + len(index).to_bytes(8, "little") + b"onrush-assets-1\n"
    digest = hashlib.sha256(archive).hexdigest()
    await api.call(f"PUT /v1/artifacts/{digest}", archive)
    document = json.dumps({"runtime": "static", "digest": digest})
    await api.call(f"PUT /v1/namespaces/default/functions/{name}", document.encode())
    return len(index)


async def download_files(trial: Trial, offered: int) -> None:
    count = offered // MIB
    [api] = await trial.connect(1, "api")
    await deploy_site(api, "site", count, MIB)
    clients = await trial.connect(count if trial.is_slow else FAST_CLIENTS, is_slow=trial.is_slow)
    await trial.start_measuring()

    if not trial.is_slow:
        return await share_work(clients, count, lambda client, number: client.call(f"GET /function/site/{number}.bin"))
    heads = await asyncio.gather(*(client.start(f"GET /function/site/{n}.bin") for n, client in enumerate(clients)))
    require(all(head.status == 200 for head in heads), "a response for each client")
    await asyncio.sleep(2)
    require(await clients[-1].read_body(heads[-1]) == b"x" * MIB, "the whole file for a slow client")


async def load_indexes(trial: Trial, offered: int) -> None:
    """An index takes about five times its size in memory."""
    [api] = await trial.connect(1, "api")
    await trial.start_measuring()

    sites = 0
    while offered > 0:
        offered -= 5 * await deploy_site(api, f"site-{sites}", 100_000, 1)
        sites += 1
    clients = await trial.connect(sites)
    await share_work(clients, sites, lambda client, number: client.call(f"GET /function/site-{number}/0.bin"))


async def fill_function_caches(trial: Trial, offered: int, functions: int) -> None:
    body = b"x" * 256 * KIB
    count = offered // len(body)
    trial.deploy(script_tables(functions))
    [client] = await trial.connect(1)
    # The memory of the instances has a limit of its own, so they have reached their size before the measurement.
    for number in range(20 * functions):
        await client.call(f"PUT /function/script-{number % functions}/put/first", body)
        await client.call(f"GET /function/script-{number % functions}/match/first")
    await trial.start_measuring()

    hits = 0
    for number in range(count):
        function = f"/function/script-{number % functions}"
        await client.call(f"PUT {function}/put/{number}", body)
        hits += (await client.call(f"GET {function}/match/{number}")).status == 200
    require(hits == count, f"stored responses, not {hits}")


async def publish_events(trial: Trial, offered: int, measures_gateway: bool) -> None:
    """Each channel gets a full history, and has one subscriber on another node."""
    channels = offered // MIB
    event = b"x" * 64 * KIB
    trial.deploy()
    seed = trial.node.addresses["peer"]
    gateway = trial.start_node("b", "--seed", seed, "--ephemeral")
    publishers = await trial.connect(FAST_CLIENTS, "api")
    subscribers = await trial.connect(channels, is_slow=trial.is_slow, node=gateway)
    await trial.start_measuring(gateway if measures_gateway else trial.node)

    for number, subscriber in enumerate(subscribers):
        require((await subscriber.start(f"GET /function/origin/subscribe/{number}")).status == 200, "a subscription")
    readers = [asyncio.create_task(subscriber.discard_input()) for subscriber in subscribers if not trial.is_slow]
    count = offered // len(event)
    await share_work(publishers, count, lambda api, n: api.call(f"POST /v1/channels/live/{n % channels}", event))
    require(not any(reader.done() for reader in readers), "fast subscribers to stay")


async def allocate_memory(trial: Trial, offered: int, per_call: int) -> None:
    trial.deploy(script_tables(1))
    clients = await trial.connect(offered // per_call, is_slow=trial.is_slow)
    await clients[0].call("GET /function/script-0/")
    await trial.start_measuring()

    heads = await asyncio.gather(*(one.start(f"GET /function/script-0/allocate/{per_call // MIB}") for one in clients))
    require(any(head.status >= 500 for head in heads), "calls that fail")
    if not trial.is_slow:
        await asyncio.gather(*map(Client.read_body, clients, heads))


async def upload(trial: Trial, clients: list[Client], target: str, body: bytes) -> None:
    """Slow clients never finish their bodies. `{}` in the target is the client's number."""
    for number, client in enumerate(clients):
        client.send(target.format(number), body, withheld=len(body) // 16 if trial.is_slow else 0)
        await asyncio.sleep(0)
    statuses = await count_statuses(clients, REFUSAL_SECONDS)
    require(statuses[None] or statuses[200] or statuses[204], f"accepted requests among {statuses}")
    require(trial.is_slow or statuses[503], f"refusals among {statuses}")


async def queue_calls(trial: Trial, offered: int) -> None:
    body = b"x" * 256 * KIB
    trial.deploy('[function.single]\nruntime = "process"\nsource = "origin"\nconcurrency = 1\n'
                 'command = "exec python3 server.py $PORT"\n')  # fmt: skip
    clients = await trial.connect(offered // len(body))
    await trial.start_measuring()
    await upload(trial, clients, "POST /function/single/hang", body)


async def queue_queries(trial: Trial, offered: int) -> None:
    body = json.dumps({"query": "select pg_sleep(20), $1::text is null", "params": ["x" * 2 * MIB]}).encode()
    server = trial.stack.enter_context(start_postgres())
    trial.node.run("secret", "set", "url", "--value", server.url)
    trial.deploy('[database.db]\nsecret = "url"\nconnections = 1\n')
    clients = await trial.connect(offered // len(body), "api")
    await clients[0].call("POST /v1/sql/db", b'{"query": "select 1"}')
    await trial.start_measuring()
    await upload(trial, clients, "POST /v1/sql/db", body)


async def upload_objects(trial: Trial, offered: int) -> None:
    body = b"x" * MIB
    clients = await trial.connect(offered // len(body), "api")
    await clients[0].call("PUT /v1/objects/files/first", body)
    await trial.start_measuring()
    await upload(trial, clients, "PUT /v1/objects/files/{}", body)
