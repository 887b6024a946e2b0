// A drill on a shared cluster: the user `batch` misbehaves in one way after another, while the user `web` holds a lock
// and sends requests to every member. Both connect from the same address, except that `batch` leaks from 49 more.
// Clients use TLS, and the members are linked at 16 Mbit/s.

import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { connect as connectHttp2, type ClientHttp2Stream } from "node:http2";
import { Agent, request } from "node:https";
import type { Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { connect, createSecureContext } from "node:tls";
import { Client, lock, Queue } from "@kv/client";
import { Writer } from "@kv/server/internal/v3";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { makeCa, makeCertificate } from "../../../../testing/harness/certificates.ts";
import { kvctl, runKvctl } from "../../../../testing/harness/kvctl.ts";
import { Member, newMember } from "../../../../testing/harness/member.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import { serverCommand, type Command } from "../../../../testing/harness/server-process.ts";

/** This limit on file descriptors leaves a member 250 client connections. */
const LIMITS = 'ulimit -n 400 && NODE_OPTIONS=--max-old-space-size=256 exec "$@"';
const COMMAND: Command = ["sh", "-c", LIMITS, "sh", ...serverCommand()];
const LEAKED_CONNECTIONS = 300;
/** Only Linux routes all of 127.0.0.0/8 to loopback. */
const LEAKING_HOSTS = process.platform === "linux" ? 50 : 1;
const PEER_BYTES_PER_SECOND = 2_000_000;
const LEASE_QUOTA = 200;
const LEAKED_V3_WATCHES = 10_000;
const VALUE = "x".repeat(8_000);
const WAIT = { timeout: 30_000, interval: 200 };

const PKI_DIR = mkdtempSync(join(tmpdir(), "kvd-test-"));
afterAll(() => rmSync(PKI_DIR, { recursive: true }));
const CA = makeCa(PKI_DIR, "ca");
const ca = readFileSync(CA.cert);
const secureContext = createSecureContext({ ca });

/** Each user has its own connections, as separate applications do. */
const AGENTS = { root: false, web: new Agent({ keepAlive: true }), batch: new Agent({ keepAlive: true }) };

const atLeast = (least: number): unknown => expect.toSatisfy((count: number) => count >= least);

/** Returns a member that serves clients over TLS, and its flags. */
async function newTlsMember(name: string): Promise<[Member, string[]]> {
  const { dir, clientUrl, peerUrl } = await newMember(name);
  const { cert, key } = makeCertificate(dir, name, { ca: CA, host: new URL(clientUrl).hostname });
  const member = new Member({
    name,
    dir,
    clientUrl: clientUrl.replace("http", "https"),
    peerUrl,
    command: COMMAND,
  });
  onTestFinished(() => member[Symbol.asyncDispose]());
  return [member, ["--cert-file", cert, "--key-file", key]];
}

/** Starts three members that reach each other through slow relays. */
async function startSlowCluster(): Promise<Member[]> {
  const slots = await Promise.all(
    ["m1", "m2", "m3"].map(async (name) => {
      const [member, flags] = await newTlsMember(name);
      const relay = await Relay.to(member.peerUrl, { bytesPerSecond: PEER_BYTES_PER_SECOND });
      onTestFinished(() => relay[Symbol.asyncDispose]());
      return { member, flags, url: relay.url };
    }),
  );
  const peers = slots.map(({ member, url }) => `${member.name}=${url}`).join(",");
  // A heartbeat can queue behind a large value on this link.
  const shared = ["--initial-cluster", peers, "--election-timeout", "3000"];
  await Promise.all(
    slots.map(({ member, flags, url }) =>
      member.start([...flags, ...shared, "--initial-advertise-peer-urls", url]),
    ),
  );
  return slots.map(({ member }) => member);
}

function clientOf(username: string, members: readonly Member[]): Client {
  const endpoints = members.map(({ clientUrl }) => clientUrl);
  const client = new Client({
    endpoints,
    tls: { ca },
    credentials: { username, password: "secret" },
    timeoutMs: 30_000,
  });
  onTestFinished(() => client.close());
  return client;
}

/** Sends one request without a retry, and returns its status or its error. */
function send(user: keyof typeof AGENTS, { clientUrl }: Member, method: string, path: string, body = "") {
  const options = { method, auth: `${user}:secret`, agent: AGENTS[user], ca };
  return new Promise<IncomingMessage>((resolve, reject) => {
    request(clientUrl + path, options, resolve)
      .on("error", reject)
      .end(body);
  })
    .then(async (response) => `${response.statusCode} ${await text(response)}`)
    .catch((error: unknown) => `${method} ${path}: ${String(error)}`);
}

/** Opens connections from `hosts` addresses, sends a GET on each unless `path` is null, and reads no response. */
async function leak(user: string, { clientUrl }: Member, count: number, path: string | null, hosts: number) {
  const { hostname, port, host } = new URL(clientUrl);
  const sockets: Socket[] = [];
  while (sockets.length < count) {
    const localAddress = `127.0.0.${1 + (sockets.length % hosts)}`;
    const options = { host: hostname, port: Number(port), localAddress, secureContext };
    const socket = connect(options).on("error", () => socket.destroy());
    sockets.push(socket);
    await once(socket, "secureConnect");
    if (path !== null)
      socket.write(
        `GET ${path} HTTP/1.1\r\nHost: ${host}\r\nAuthorization: Basic ${btoa(`${user}:secret`)}\r\n\r\n`,
      );
  }
  return { sockets, [Symbol.dispose]: () => sockets.forEach((socket) => socket.destroy()) };
}

const base64 = (value: string): string => Buffer.from(value).toString("base64");

/** Opens ten gRPC streams on one connection, and spreads `count` watches of a prefix over them. */
function watchV3(user: string, { clientUrl }: Member, prefix: string, count: number) {
  const session = connectHttp2(clientUrl, { ca }).on("error", () => session.destroy());
  const headers = {
    ":method": "POST",
    ":path": "/etcdserverpb.Watch/Watch",
    "content-type": "application/grpc",
    authorization: `Basic ${btoa(`${user}:secret`)}`,
  };
  const frame = new Writer()
    .message(1, (create) => create.text(1, `${prefix}/`).text(2, `${prefix}0`))
    .frame();
  const streams: ClientHttp2Stream[] = [];
  while (streams.length < 10) {
    const stream = session.request(headers).on("error", () => undefined);
    stream.write(Buffer.concat(Array.from({ length: count / 10 }, () => frame)));
    streams.push(stream);
  }
  return { streams, [Symbol.dispose]: () => session.destroy() };
}

/** Runs `web`'s requests until disposal. `check` awaits a whole round, and fails if any request has. */
function runBystander(members: readonly Member[]): AsyncDisposable & { check(): Promise<void> } {
  const state = { isRunning: true, rounds: 0, failures: [] as string[] };
  const visit = async (member: Member): Promise<void> => {
    const results = [
      await send("web", member, "PUT", `/kv/raw/web/hosts/${state.rounds}?ttl=60`, "host:80"),
      await send("web", member, "POST", "/kv/leases", '{"ttl":1}'),
      await send("web", member, "GET", "/kv/targets/web/hosts"),
      await send("web", member, "GET", "/kv/list/web"),
    ];
    state.failures.push(...results.filter((result) => !result.startsWith("2")));
  };
  const running = (async () => {
    for (; state.isRunning; state.rounds++) await Promise.all([...members.map(visit), delay(200)]);
  })();
  return {
    async check() {
      await expect.poll(() => state.rounds, WAIT).toBeGreaterThan(state.rounds + 1);
      expect(state.failures).toEqual([]);
    },
    [Symbol.asyncDispose]() {
      state.isRunning = false;
      return running;
    },
  };
}

test(
  "one user's leaks do not affect another, and top or du names that user",
  { timeout: 600_000 },
  async () => {
    const members = await startSlowCluster();
    const { name } = (await clientOf("root", members).request("GET", "/v2/members/leader")) as {
      name: string;
    };
    const leader = members.find((member) => member.name === name)!;
    // Reports come from a follower, so they must include what happens on the leader.
    const followers = members.filter((member) => member !== leader);
    const admin = (line: string) =>
      kvctl(followers, "--ca-file", CA.cert, "-u", "root:secret", ...line.split(" "));
    const root = clientOf("root", followers);
    const topBy = async (column: string) => {
      const { clients } = (await root.request("GET", "/kv/top")) as { clients: Record<string, number>[] };
      return clients.toSorted((a, b) => b[column]! - a[column]!)[0];
    };
    const fillQuota = (path: string, body: string) =>
      Promise.all(
        members.map(async (member) => {
          let result = "2";
          while (result.startsWith("2")) result = await send("batch", member, "POST", path, body);
          expect(result).toMatch(/exceeds the quota of (\/|user )batch/);
        }),
      );
    await expect.poll(() => send("root", leader, "PUT", "/kv/level", '{"level":3}'), WAIT).toMatch(/^200/);
    await admin("auth init");
    for (const user of ["web", "batch"]) await admin(`user add ${user}:secret --readwrite /${user}`);
    await admin("quota set /batch 10MiB");
    await admin(`quota set --user batch --leases ${LEASE_QUOTA}`);
    await using held = await lock(clientOf("web", [leader]), "/web/lock", { ttl: 10 });
    await using bystander = runBystander(members);
    using watches = await leak("web", leader, 12, "/kv/watch?key=/web/config", 1);
    for (const socket of watches.sockets) socket.resume(); // a paused socket does not notice a close

    // Large rewrites within the quota. They may wait or be rejected.
    const rewrite = () => send("batch", leader, "PUT", "/kv/raw/batch/state", "x".repeat(1_000_000));
    const rewrites = await Promise.all(Array.from({ length: 24 }, rewrite));
    expect(rewrites).toContainEqual(expect.stringMatching(/^2/));
    await bystander.check();

    // Keys.
    const writes = Array.from({ length: 20 }, (_, n) => ({
      op: "append",
      key: `/batch/_tmp/${n}`,
      value: VALUE,
    }));
    await fillQuota("/kv/txn", JSON.stringify({ writes }));
    expect(await admin("du")).toMatch(/^SIZE.*\n\S+MiB .* 10MiB .* \/batch\/\n/);
    await leader.process.logged(/quota-nearly-full.*largest="?\/batch\/_tmp/);
    expect((await runKvctl(members, "--ca-file", CA.cert, "cluster", "status")).output).toContain(
      "% of a quota is in use",
    );
    await bystander.check();

    // A queue drains although it exceeds its quota.
    const queues = members.map((member) => new Queue(clientOf("web", [member]), "/web/q", { ttl: 30 }));
    await Promise.all([...queues, ...queues].map((queue) => queue.put("job")));
    await admin("quota set /web/q 0");
    await Promise.all([...queues, ...queues].map(async (queue) => (await queue.take()).done()));
    expect(await root.request("GET", "/kv/usage/web/q/items")).toMatchObject({ keys: 0 });

    // Leases.
    await fillQuota("/kv/leases", '{"ttl":3600}');
    expect(await admin("top")).toMatch(/^CLIENT.*\nbatch /);
    await bystander.check();
    expect(JSON.parse(await admin("-o json lease revoke --user batch"))).toEqual({
      revoked: atLeast(LEASE_QUOTA),
    });

    // Connections, watches and stalled listings. A connection without a request has only an address.
    for (const [path, count, column, client] of [
      [null, LEAKED_CONNECTIONS, "connections", { kind: "guest" }],
      ["/kv/raw/batch/missing", LEAKED_CONNECTIONS, "connections", { name: "batch" }],
      ["/v2/keys/batch/a?wait=true", LEAKED_CONNECTIONS, "watches", { name: "batch" }],
      ["/kv/watch?key=/batch/a", LEAKED_CONNECTIONS, "watches", { name: "batch" }],
      ["/kv/list/batch/_tmp?recursive=true", 32, "connections", { name: "batch" }],
    ] as const) {
      using _ = await leak("batch", leader, count, path, path === null ? 1 : LEAKING_HOSTS);
      await expect.poll(() => topBy(column), WAIT).toMatchObject({ ...client, [column]: atLeast(count / 2) });
      await bystander.check();
    }
    expect(watches.sockets.filter(({ destroyed }) => destroyed)).toHaveLength(0);

    // A hot loop of rejected writes.
    const loop = { isRunning: true };
    const loops = Array.from({ length: 16 }, async () => {
      while (loop.isRunning) await send("batch", leader, "POST", `/v2/keys/batch/_tmp?value=${VALUE}`);
    });
    onTestFinished(() => void (loop.isRunning = false));
    await expect.poll(() => topBy("requests"), WAIT).toMatchObject({ name: "batch", errors: atLeast(10) });
    await bystander.check();
    loop.isRunning = false;
    await Promise.all(loops);
    expect(held.signal.aborted).toBe(false);
    expect((await root.txn().check(held.check).commit()).ok).toBe(true);

    // A v3 client leaks keys, leases and watches that it does not read.
    await admin("rm --recursive /batch/_tmp");
    const putV3 = (user: "web" | "batch", key: string, value: string) =>
      send(user, leader, "POST", "/v3/kv/put", JSON.stringify({ key: base64(key), value: base64(value) }));
    const expectV3Event = async (key: string) => {
      using watch = watchV3("web", leader, "/web/v3", 10);
      let received = "";
      watch.streams[0]!.on("data", (chunk: Buffer) => (received += chunk.toString()));
      await expect.poll(() => received, WAIT).not.toBe("");
      expect(await putV3("web", key, "")).toMatch(/^200/);
      await expect.poll(() => received, WAIT).toContain(key);
    };
    {
      using _ = watchV3("batch", leader, "/batch/v3", LEAKED_V3_WATCHES);
      await expect
        .poll(() => topBy("watches"), WAIT)
        .toMatchObject({ name: "batch", watches: atLeast(LEAKED_V3_WATCHES / 2) });
      await expectV3Event("/web/v3/before");
      let result = "2";
      for (let n = 0; result.startsWith("2"); n++)
        result = await putV3("batch", `/batch/v3/${n}`, VALUE.repeat(20));
      expect(result).toMatch(/^429 .*exceeds the quota of \/batch/);
      await fillQuota("/v3/lease/grant", '{"TTL":3600}');
      await bystander.check();
      await expectV3Event("/web/v3/after");
    }
    await fillQuota("/kv/txn", JSON.stringify({ writes: writes.slice(0, 1) }));
    expect(watches.sockets.filter(({ destroyed }) => destroyed)).toHaveLength(0);
    expect(held.signal.aborted).toBe(false);

    // The quota survives a restore, which starts from a snapshot.
    const [restored, flags] = await newTlsMember("restored");
    const backup = join(restored.dir, "backup");
    await admin(`backup --to ${backup}`);
    await kvctl(members, "restore", backup, "--data-dir", restored.dataDir);
    await restored.start(flags);
    expect(await send("batch", restored, "PUT", "/kv/raw/batch/k", VALUE + VALUE)).toContain(
      "quota of /batch",
    );
  },
);
