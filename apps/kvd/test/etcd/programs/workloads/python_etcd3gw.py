# A workload for Python's etcd3gw. ../workload.ts describes the output.
#
# A client of this library has one endpoint, so each worker moves to the next member after an error.

import itertools
import json
import os
import queue
import sys
import threading
import time
from urllib.parse import urlsplit

import requests
from etcd3gw import exceptions, watch
from etcd3gw.client import Etcd3Client

SETTINGS = json.loads(sys.argv[1])
TTL_SECONDS = 30
PAUSE_SECONDS = 0.1
COUNTER_KEY = "/app/counter"
ROUNDS = itertools.count()


def report(kind, result):
    # A single write keeps the lines of different threads apart.
    os.write(1, f"{kind} {result}\n".encode())


def repeat(run):
    for url in map(urlsplit, itertools.cycle(SETTINGS["endpoints"])):
        files = {"ca_cert": SETTINGS["ca"], "cert_cert": SETTINGS["cert"], "cert_key": SETTINGS["key"]}
        client = Etcd3Client(url.hostname, url.port, "https", api_path="/v3/", **files)
        client.session.trust_env = False
        try:
            while True:
                run(client)
                time.sleep(PAUSE_SECONDS)
        except (exceptions.Etcd3Exception, requests.RequestException, queue.Empty) as error:
            print(repr(error), file=sys.stderr)
            time.sleep(PAUSE_SECONDS)


def use_keys(client):
    prefix = f"/app/keys/{next(ROUNDS)}/"
    for name in "ba":
        client.put(prefix + name, name)
    values = [value.decode() for value, _ in client.get_prefix(prefix)]
    client.delete_prefix(prefix)
    report("keys", f"{','.join(values)} {len(client.get_prefix(prefix))}")


def put_outside(client):
    try:
        client.put("/other", "x")
        report("outside", "allowed")
    except exceptions.Etcd3Exception as error:
        if "permission denied" not in error.detail_text:
            raise
        report("outside", "denied")


class Counter:
    """Pads its second value, so that a response is larger than one write to the socket."""

    count = 0

    def __call__(self, client):
        old, new = (str(n).ljust(100_000 if n == 2 else 0) for n in (self.count, self.count + 1))
        if self.count == 0:
            client.create(COUNTER_KEY, new)
        else:
            client.replace(COUNTER_KEY, old, new)
        report("counted", int(client.get(COUNTER_KEY)[0]))
        self.count += 1


class Watcher:
    """Starts before the change log. The library does not report the end of a stream, so this resumes after a silence."""

    revision = 1

    def __call__(self, client):
        events = queue.Queue()
        watcher = watch.Watcher(client, COUNTER_KEY, events.put, start_revision=self.revision)
        try:
            while True:
                kv = events.get(timeout=2)["kv"]
                report("watched", int(kv["value"]))
                self.revision = int(kv["mod_revision"]) + 1
        finally:
            watcher.stop()


class Renewer:
    lease = None

    def __call__(self, client):
        self.lease = self.lease or client.lease(TTL_SECONDS)
        self.lease.client = client
        report("renewed", self.lease.refresh())


def expire(client):
    key = f"/app/expiring/{next(ROUNDS)}"
    lease = client.lease(2)
    client.put(key, "x", lease)
    while client.get(key):
        time.sleep(PAUSE_SECONDS)
    report("expired", lease.ttl())


class Contender:
    lock = None

    def __init__(self, name):
        self.name = name

    def __call__(self, client):
        # After an error, the previous round may still hold the lock.
        if self.lock is not None:
            self.lock.client = client
            self.lock.release()
        self.lock = client.lock("job", TTL_SECONDS)
        if self.lock.acquire():
            report("lock", f"{self.name} enters")
            time.sleep(PAUSE_SECONDS)
            report("lock", f"{self.name} leaves")
            self.lock.release()
        self.lock = None


for worker in [use_keys, put_outside, Counter(), Renewer(), expire, *map(Contender, "abc")]:
    threading.Thread(target=repeat, args=[worker]).start()
# The library's thread pool accepts no work after the main thread has ended.
repeat(Watcher())
