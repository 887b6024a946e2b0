import { describe, expect, test } from "vitest";
import { Client } from "../client.ts";
import type { ClientOptions } from "../client-options.ts";
import { setEvent } from "../../test/support/scripted-server.ts";
import { SimulatedTime } from "../../test/support/simulation.ts";
import type { Transport, TransportRequest, TransportResponse } from "./transport.ts";

/**
 * The state of a simulated member.
 *
 * - `hung` accepts requests and never responds.
 * - `gone` never accepts a connection.
 * - `leaderless` serves only local reads.
 * - `slow` takes one second per write.
 * - `without v2` returns 404 for every path.
 */
type State = "healthy" | "hung" | "gone" | "leaderless" | "slow" | "without v2";

const ENDPOINTS = ["http://a", "http://b", "http://c"];

/** Three simulated members in virtual time, each in a state that the test controls. */
class Members implements Transport {
  readonly reportsSending = true;
  readonly time = new SimulatedTime();
  readonly states = new Map<string, State>(ENDPOINTS.map((endpoint) => [endpoint, "healthy"]));
  /** Each write that was sent, with the member that received it. */
  readonly written: { readonly endpoint: string; readonly path: string }[] = [];
  readonly #changed = new Set<() => void>();

  client(options: Partial<ClientOptions> = {}): Client {
    const given = {
      endpoints: ENDPOINTS,
      endpointOrder: "given",
      clock: this.time,
      random: () => 0,
    } as const;
    return new Client({ ...given, transport: this, probeAfterMs: 250, ...options });
  }

  /** Returns a client that has completed a quorum read, so it does not probe before its first write. */
  async warmClient(): Promise<Client> {
    const client = this.client();
    await this.time.run(client.keys.get("/a", { quorum: true }));
    return client;
  }

  setState(endpoint: string, state: State): void {
    this.states.set(endpoint, state);
    for (const check of this.#changed) check();
  }

  /** Writes a key every 50 ms for `durationMs` and returns the number of failed writes. */
  async load(client: Client, durationMs: number): Promise<number> {
    let lostCount = 0;
    const writes: Promise<unknown>[] = [];
    for (let at = 0; at < durationMs; at += 50) {
      writes.push(client.keys.set(`/${at}`, "v").catch(() => lostCount++));
      await this.time.delay(50);
    }
    await Promise.all(writes);
    return lostCount;
  }

  async send({ endpoint, method, path, signal, onSending }: TransportRequest): Promise<TransportResponse> {
    await this.#until(signal, () => this.#stateOf(endpoint) !== "gone");
    onSending?.();
    if (method !== "GET") this.written.push({ endpoint, path });
    await this.time.delay(2);
    if (this.#stateOf(endpoint) === "without v2")
      return { status: 404, header: () => null, body: (async function* () {})() };
    const isLocal = method === "GET" && !path.includes("quorum=true");
    await this.#until(signal, () => {
      const state = this.#stateOf(endpoint);
      return state === "healthy" || state === "slow" || (state === "leaderless" && isLocal);
    });
    if (this.#stateOf(endpoint) === "slow" && method !== "GET") await this.time.delay(1_000);
    const isWithoutLeader =
      path === "/v2/members/leader?healthy=true" && this.#stateOf(endpoint) === "leaderless";
    const event =
      path.includes("wait=true") && endpoint === ENDPOINTS[0] ? this.#until(signal, () => false) : null;
    return {
      status: isWithoutLeader ? 503 : 200,
      header: (name) => (name === "x-etcd-index" ? "6" : null),
      body: (async function* () {
        await event;
        yield Buffer.from(JSON.stringify(setEvent("/a", endpoint, 7)));
      })(),
    };
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #stateOf(endpoint: string): State | undefined {
    return this.states.get(endpoint);
  }

  async #until(signal: AbortSignal, isTrue: () => boolean): Promise<void> {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const check = (): void => {
      if (signal.aborted) reject(new DOMException("aborted", "AbortError"));
      else if (isTrue()) resolve();
    };
    this.#changed.add(check);
    signal.addEventListener("abort", check, { once: true });
    check();
    await promise.finally(() => this.#changed.delete(check));
  }
}

const [A = "", B = "", C = ""] = ENDPOINTS;

test("stops holding writes when a slow endpoint responds, although all probes time out", async () => {
  const members = new Members();
  const { time } = members;
  const send: Transport["send"] = (request) => time.delay(700).then(() => members.send(request));
  await using client = members.client({ transport: { send, close: () => members.close() } });
  await time.run(client.keys.get("/a", { quorum: true }));
  const startMs = time.nowMs;

  await time.run(client.keys.set("/a", "v"));

  // One round trip asks about write IDs.
  expect(time.nowMs - startMs).toBe(2 * 702);
});

describe("with a hung endpoint", () => {
  test("fails only the writes sent before detection, and sends none twice", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    members.setState(A, "hung");

    const lost = await members.time.run(members.load(client, 10_000));

    expect(lost).toBeLessThanOrEqual(6);
    const paths = members.written.map(({ path }) => path);
    expect(new Set(paths).size).toBe(paths.length);
  });

  test("fails no write if the host is down, because none was sent", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    members.setState(A, "gone");

    expect(await members.time.run(members.load(client, 5_000))).toBe(0);
  });

  test("moves reads and pending watches to another endpoint", async () => {
    const members = new Members();
    await using client = members.client();
    const event = client.watch("/a").next();
    await members.time.run(members.time.delay(100));
    members.setState(A, "hung");

    const startMs = members.time.nowMs;
    const read = await members.time.run(client.keys.get("/a"));

    expect(read.node.value).toBe(B);
    expect(members.time.nowMs - startMs).toBeLessThan(1_000);
    expect((await members.time.run(event)).value).toMatchObject({ node: { value: B } });
    expect(members.time.nowMs - startMs).toBeLessThan(1_000);
  });

  test("detects the hang if only a watch is active", async () => {
    const members = new Members();
    await using client = members.client();
    const event = client.watch("/a").next();
    await members.time.run(members.time.delay(100));
    members.setState(A, "hung");

    expect((await members.time.run(event, 20_000)).value).toMatchObject({ node: { value: B } });
  });

  test("does not fail over a request that targets the endpoint", async () => {
    const members = new Members();
    await using client = members.client();
    members.setState(A, "hung");

    const requested = client.health({ endpoint: A, timeoutMs: 3_000 });

    await expect(members.time.run(requested)).rejects.toMatchObject({ code: "E_TIMEOUT" });
  });

  test("fails over to the third endpoint if the second is also down", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    members.setState(A, "hung");
    members.setState(B, "gone");

    expect(await members.time.run(members.load(client, 5_000))).toBeLessThanOrEqual(6);
    expect(members.written.at(-1)?.endpoint).toBe(C);
  });
});

describe("with a leaderless member", () => {
  test("moves writes but keeps local reads on the member", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    members.setState(A, "leaderless");

    const read = await members.time.run(client.keys.get("/a", { stale: true }));
    const lost = await members.time.run(members.load(client, 5_000));

    expect(read.node.value).toBe(A);
    expect(lost).toBeLessThanOrEqual(6);
  });

  test("holds writes during an election instead of failing them", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    for (const endpoint of ENDPOINTS) members.setState(endpoint, "leaderless");
    members.time.after(1_500, () => {
      for (const endpoint of ENDPOINTS) members.setState(endpoint, "healthy");
    });

    expect(await members.time.run(members.load(client, 4_000))).toBe(0);
  });

  test("aborts a held write without sending it", async () => {
    const members = new Members();
    await using client = await members.warmClient();
    for (const endpoint of ENDPOINTS) members.setState(endpoint, "leaderless");
    const controller = new AbortController();
    const first = client.keys.set("/first", "v", { timeoutMs: 1_000 }).catch(() => null);
    await members.time.run(members.time.delay(600));

    const second = client.keys.set("/second", "v", { signal: controller.signal });
    members.time.after(100, () => controller.abort("enough"));

    await expect(members.time.run(second)).rejects.toBe("enough");
    expect(members.written.map(({ path }) => path)).toEqual(["/v2/keys/first"]);
    await members.time.run(first);
  });
});

describe("the first write", () => {
  test.each(["leaderless", "hung", "gone", "without v2"] as const)(
    "avoids a member that is %s",
    async (state) => {
      const members = new Members();
      await using client = members.client();
      members.setState(A, state);
      members.setState(B, state);

      await members.time.run(client.keys.set("/a", "v"));

      expect(members.written).toEqual([{ endpoint: C, path: "/v2/keys/a" }]);
    },
  );

  test("avoids a hung member even if timeoutMs is below probeAfterMs", async () => {
    const members = new Members();
    await using client = members.client({ timeoutMs: 200 });
    members.setState(A, "hung");

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: B, path: "/v2/keys/a" }]);
  });

  test("waits for an election and goes to a member that has a leader", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.setState(endpoint, "leaderless");
    members.time.after(1_500, () => members.setState(B, "healthy"));

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: B, path: "/v2/keys/a" }]);
  });

  test("is sent anyway if no probe gets a response in time", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.setState(endpoint, "hung");
    members.time.after(3_000, () => members.setState(A, "healthy"));

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: A, path: "/v2/keys/a" }]);
  });

  test("costs one probe in a healthy cluster, however many writes follow", async () => {
    const members = new Members();
    const requested: string[] = [];
    await using client = members.client({
      onRequest: ({ method, endpoint }) => requested.push(`${method} ${endpoint}`),
    });

    await members.time.run(Promise.all([client.keys.set("/a", "v"), client.keys.set("/b", "v")]));
    await members.time.run(client.keys.set("/c", "v"));

    expect(requested).toEqual([`GET ${A}`, `PUT ${A}`, `PUT ${A}`, `PUT ${A}`]);
  });

  test("skips the probe with one endpoint, after a response through raft, or if idempotent", async () => {
    const members = new Members();
    const requested: string[] = [];
    const onRequest: ClientOptions["onRequest"] = ({ method }) => requested.push(method);
    await using alone = members.client({ endpoints: [A], onRequest });
    await using client = members.client({ onRequest });

    await members.time.run(alone.keys.set("/a", "v"));
    await members.time.run(client.keys.set("/a", "v", { idempotent: true }));
    await members.time.run(client.keys.set("/a", "v"));

    expect(requested).toEqual(["PUT", "PUT", "PUT"]);
  });
});

describe("chooseEndpoint", () => {
  test("gives each member the full timeout and pins the one that has a leader", async () => {
    const members = new Members();
    await using client = members.client({ probeAfterMs: 0, timeoutMs: 1_000 });
    members.setState(A, "leaderless");
    members.setState(B, "hung");
    members.setState(C, "gone");
    members.time.after(900, () => members.setState(C, "healthy"));

    expect(await members.time.run(client.chooseEndpoint())).toBe(C);

    expect((await members.time.run(client.keys.set("/a", "v"))).node.value).toBe(C);
  });

  test("returns null if no member has a leader, and honours its signal", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.setState(endpoint, "hung");
    expect(await members.time.run(client.chooseEndpoint())).toBeNull();

    const controller = new AbortController();
    members.time.after(500, () => controller.abort("enough"));
    const chosen = client.chooseEndpoint({ signal: controller.signal, timeoutMs: 0 });

    await expect(members.time.run(chosen)).rejects.toBe("enough");
  });
});

test("stays on an endpoint that is slow but healthy", async () => {
  const members = new Members();
  await using client = members.client();
  members.setState(A, "slow");

  expect(await members.time.run(members.load(client, 3_000))).toBe(0);

  expect(new Set(members.written.map(({ endpoint }) => endpoint))).toEqual(new Set([A]));
});

test("waits for the timeout without probing if probeAfterMs is 0", async () => {
  const members = new Members();
  const requested: string[] = [];
  await using client = members.client({
    probeAfterMs: 0,
    rounds: 1,
    onRequest: ({ path }) => requested.push(path),
  });
  await members.time.run(client.keys.set("/first", "v"));
  members.setState(A, "hung");

  await expect(members.time.run(client.keys.set("/a", "v"))).rejects.toMatchObject({ code: "E_TIMEOUT" });

  expect(requested).toEqual(["/v2/keys/first", "/v2/keys/a"]);
});
