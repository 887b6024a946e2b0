# A workload for Python's etcd3. ../workload.ts describes the output.
#
# A client of this library has one endpoint, so each worker moves to the next member after an error.

import itertools
import json
import os
import sys
import threading
import time
from urllib.parse import urlsplit

import etcd3
import grpc

SETTINGS = json.loads(sys.argv[1])
TTL_SECONDS = 30
PAUSE_SECONDS = 0.1
COUNTER_KEY = "/app/counter"
ROUNDS = itertools.count()


def report(kind, result):
    # A single write keeps the lines of different threads apart.
    os.write(1, f"{kind} {result}\n".encode())


def connect(endpoint):
    url = urlsplit(endpoint)
    return etcd3.client(
        url.hostname,
        url.port,
        ca_cert=SETTINGS["ca"],
        cert_cert=SETTINGS["cert"],
        cert_key=SETTINGS["key"],
        user="app",
        password=SETTINGS["password"],
        timeout=TTL_SECONDS,
        # With retries, grpcio 1.51 can hang in a keep-alive past its deadline if the member stops, as with etcd 3.5.
        grpc_options=[("grpc.enable_retries", 0), ("grpc.enable_http_proxy", 0)],
    )


def repeat(run):
    for endpoint in itertools.cycle(SETTINGS["endpoints"]):
        try:
            with connect(endpoint) as client:
                while True:
                    run(client)
                    time.sleep(PAUSE_SECONDS)
        except (etcd3.Etcd3Exception, grpc.RpcError) as error:
            print(repr(error), file=sys.stderr)
            time.sleep(PAUSE_SECONDS)


def use_keys(client):
    prefix = f"/app/keys/{next(ROUNDS)}/"
    for name in "ba":
        client.put(prefix + name, name)
    values = [value.decode() for value, _ in client.get_prefix(prefix)]
    client.delete_prefix(prefix)
    report("keys", f"{','.join(values)} {len(list(client.get_prefix(prefix)))}")


def put_outside(client):
    try:
        client.put("/other", "x")
        report("outside", "allowed")
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.PERMISSION_DENIED:
            raise
        report("outside", "denied")


class Counter:
    """Compares the key's version, so a retry cannot write a value twice."""

    count = 0

    def __call__(self, client):
        operations = client.transactions
        client.transaction(
            compare=[operations.version(COUNTER_KEY) == self.count],
            success=[operations.put(COUNTER_KEY, str(self.count + 1))],
            failure=[],
        )
        report("counted", client.get(COUNTER_KEY)[0].decode())
        self.count += 1


class Watcher:
    """Resumes after the last event, which the library leaves to its caller."""

    revision = None

    def __call__(self, client):
        if self.revision is None:
            _, metadata = client.get(COUNTER_KEY)
            self.revision = metadata and metadata.create_revision
            return
        events, _ = client.watch(COUNTER_KEY, start_revision=self.revision)
        for event in events:
            report("watched", event.value.decode())
            self.revision = event.mod_revision + 1


class Renewer:
    lease_id = None

    def __call__(self, client):
        self.lease_id = self.lease_id or client.lease(TTL_SECONDS).id
        for response in client.refresh_lease(self.lease_id):
            report("renewed", response.TTL)


def expire(client):
    key = f"/app/expiring/{next(ROUNDS)}"
    lease = client.lease(2)
    client.put(key, "x", lease=lease)
    while client.get(key)[0] is not None:
        time.sleep(PAUSE_SECONDS)
    report("expired", lease.remaining_ttl)


class Contender:
    lock = None

    def __init__(self, name):
        self.name = name

    def __call__(self, client):
        # After an error, the previous round may still hold the lock.
        if self.lock is not None:
            self.lock.etcd_client = client
            self.lock.release()
        self.lock = client.lock("job", ttl=TTL_SECONDS)
        # Version 0.12 cannot wait for a lock with tenacity 8, so this polls.
        if self.lock.acquire(timeout=0):
            report("lock", f"{self.name} enters")
            time.sleep(PAUSE_SECONDS)
            report("lock", f"{self.name} leaves")
            self.lock.release()
        self.lock = None


for worker in [use_keys, put_outside, Counter(), Watcher(), Renewer(), expire, *map(Contender, "abc")]:
    threading.Thread(target=repeat, args=[worker]).start()
