import { describe, expect, test } from "vitest";
import { Client } from "./client.ts";
import type { ClientOptions } from "./client.ts";
import { setEvent } from "./scripted-server.test.support.ts";
import { SimulatedTime } from "./simulation.test.support.ts";
import type { Transport, TransportRequest, TransportResponse } from "./transport.ts";

/**
 * `hung`: takes requests and never answers. `gone`: not even a connection. `leaderless`: answers what it can on its
 * own. `slow`: takes a second for writes. `without v2`: knows no path.
 */
type State = "well" | "hung" | "gone" | "leaderless" | "slow" | "without v2";

const ENDPOINTS = ["http://a", "http://b", "http://c"];

/** Three members in virtual time, each in a state that the test chooses. */
class Members implements Transport {
  readonly tellsSending = true;
  readonly time = new SimulatedTime();
  readonly states = new Map<string, State>(ENDPOINTS.map((endpoint) => [endpoint, "well"]));
  /** Keys by the member that was asked to write them. */
  readonly written: { readonly endpoint: string; readonly path: string }[] = [];
  readonly #changed = new Set<() => void>();

  client(options: Partial<ClientOptions> = {}): Client {
    const given = {
      endpoints: ENDPOINTS,
      endpointOrder: "given",
      clock: this.time,
      random: () => 0,
    } as const;
    return new Client({ ...given, transport: this, patienceMs: 250, ...options });
  }

  /** One that has had an answer through a leader, and has no reason to doubt its endpoint. */
  async clientAtWork(): Promise<Client> {
    const client = this.client();
    await this.time.run(client.keys.get("/a", { quorum: true }));
    return client;
  }

  turn(endpoint: string, state: State): void {
    this.states.set(endpoint, state);
    for (const check of this.#changed) check();
  }

  /** Writes a key every 50 ms for so long; how many were not written. */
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
      return state === "well" || state === "slow" || (state === "leaderless" && isLocal);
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

describe("an endpoint that hangs", () => {
  test("loses the writes of the first moment and no more, and none is sent twice", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    members.turn(A, "hung");

    const lost = await members.time.run(members.load(client, 10_000));

    expect(lost).toBeLessThanOrEqual(6);
    const paths = members.written.map(({ path }) => path);
    expect(new Set(paths).size).toBe(paths.length);
  });

  test("loses no write when its host is gone: nothing has been sent", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    members.turn(A, "gone");

    expect(await members.time.run(members.load(client, 5_000))).toBe(0);
  });

  test("is left by reads and by watches that wait", async () => {
    const members = new Members();
    await using client = members.client();
    const event = client.watch("/a").next();
    await members.time.run(members.time.delay(100));
    members.turn(A, "hung");

    const startMs = members.time.nowMs;
    const read = await members.time.run(client.keys.get("/a"));

    expect(read.node.value).toBe(B);
    expect(members.time.nowMs - startMs).toBeLessThan(1_000);
    expect((await members.time.run(event)).value).toMatchObject({ node: { value: B } });
    expect(members.time.nowMs - startMs).toBeLessThan(1_000);
  });

  test("is found out although a watch is all there is", async () => {
    const members = new Members();
    await using client = members.client();
    const event = client.watch("/a").next();
    await members.time.run(members.time.delay(100));
    members.turn(A, "hung");

    expect((await members.time.run(event, 20_000)).value).toMatchObject({ node: { value: B } });
  });

  test("is not left when it alone was asked for", async () => {
    const members = new Members();
    await using client = members.client();
    members.turn(A, "hung");

    const asked = client.health({ endpoint: A, timeoutMs: 3_000 });

    await expect(members.time.run(asked)).rejects.toMatchObject({ code: "E_TIMEOUT" });
  });

  test("is left for good, also where the next one hangs as well", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    members.turn(A, "hung");
    members.turn(B, "gone");

    expect(await members.time.run(members.load(client, 5_000))).toBeLessThanOrEqual(6);
    expect(members.written.at(-1)?.endpoint).toBe(C);
  });
});

describe("a member without a leader", () => {
  test("is left by writes, but not by what it can answer", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    members.turn(A, "leaderless");

    const read = await members.time.run(client.keys.get("/a"));
    const lost = await members.time.run(members.load(client, 5_000));

    expect(read.node.value).toBe(A);
    expect(lost).toBeLessThanOrEqual(6);
  });

  test("costs no write while all of them elect one: writes wait", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    for (const endpoint of ENDPOINTS) members.turn(endpoint, "leaderless");
    members.time.after(1_500, () => {
      for (const endpoint of ENDPOINTS) members.turn(endpoint, "well");
    });

    expect(await members.time.run(members.load(client, 4_000))).toBe(0);
  });

  test("a write that waits for a leader ends with its signal, and was not sent", async () => {
    const members = new Members();
    await using client = await members.clientAtWork();
    for (const endpoint of ENDPOINTS) members.turn(endpoint, "leaderless");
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

describe("the first write of a client", () => {
  test.each(["leaderless", "hung", "gone", "without v2"] as const)(
    "does not go to a member that is %s",
    async (state) => {
      const members = new Members();
      await using client = members.client();
      members.turn(A, state);
      members.turn(B, state);

      await members.time.run(client.keys.set("/a", "v"));

      expect(members.written).toEqual([{ endpoint: C, path: "/v2/keys/a" }]);
    },
  );

  test("with less time than the patience does not go to a member that hangs either", async () => {
    const members = new Members();
    await using client = members.client({ timeoutMs: 200 });
    members.turn(A, "hung");

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: B, path: "/v2/keys/a" }]);
  });

  test("waits for an election, and goes to who has taken part in it", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.turn(endpoint, "leaderless");
    members.time.after(1_500, () => members.turn(B, "well"));

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: B, path: "/v2/keys/a" }]);
  });

  test("is sent all the same where nobody answers in time", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.turn(endpoint, "hung");
    members.time.after(3_000, () => members.turn(A, "well"));

    await members.time.run(client.keys.set("/a", "v"));

    expect(members.written).toEqual([{ endpoint: A, path: "/v2/keys/a" }]);
  });

  test("costs one question where all is well, however many writes come with it and after it", async () => {
    const members = new Members();
    const asked: string[] = [];
    await using client = members.client({
      onRequest: ({ method, endpoint }) => asked.push(`${method} ${endpoint}`),
    });

    await members.time.run(Promise.all([client.keys.set("/a", "v"), client.keys.set("/b", "v")]));
    await members.time.run(client.keys.set("/c", "v"));

    expect(asked).toEqual([`GET ${A}`, `PUT ${A}`, `PUT ${A}`, `PUT ${A}`]);
  });

  test("costs none without a choice, behind an answer of a leader, or where it may be repeated", async () => {
    const members = new Members();
    const asked: string[] = [];
    const onRequest: ClientOptions["onRequest"] = ({ method }) => asked.push(method);
    await using alone = members.client({ endpoints: [A], onRequest });
    await using client = members.client({ onRequest });

    await members.time.run(alone.keys.set("/a", "v"));
    await members.time.run(client.keys.set("/a", "v", { idempotent: true }));
    await members.time.run(client.keys.set("/a", "v"));

    expect(asked).toEqual(["PUT", "PUT", "PUT"]);
  });
});

describe("chooseEndpoint", () => {
  test("gives each member all of the time, and writes go to the one that has a leader", async () => {
    const members = new Members();
    await using client = members.client({ patienceMs: 0, timeoutMs: 1_000 });
    members.turn(A, "leaderless");
    members.turn(B, "hung");
    members.turn(C, "gone");
    members.time.after(900, () => members.turn(C, "well"));

    expect(await members.time.run(client.chooseEndpoint())).toBe(C);

    expect((await members.time.run(client.keys.set("/a", "v"))).node.value).toBe(C);
  });

  test("finds none where nobody has a leader, and ends with its signal", async () => {
    const members = new Members();
    await using client = members.client();
    for (const endpoint of ENDPOINTS) members.turn(endpoint, "hung");
    expect(await members.time.run(client.chooseEndpoint())).toBeNull();

    const controller = new AbortController();
    members.time.after(500, () => controller.abort("enough"));
    const chosen = client.chooseEndpoint({ signal: controller.signal, timeoutMs: 0 });

    await expect(members.time.run(chosen)).rejects.toBe("enough");
  });
});

test("an endpoint that is slow but well is not left", async () => {
  const members = new Members();
  await using client = members.client();
  members.turn(A, "slow");

  expect(await members.time.run(members.load(client, 3_000))).toBe(0);

  expect(new Set(members.written.map(({ endpoint }) => endpoint))).toEqual(new Set([A]));
});

test("without patience an endpoint may take until the timeout, and nothing else is asked", async () => {
  const members = new Members();
  const asked: string[] = [];
  await using client = members.client({
    patienceMs: 0,
    rounds: 1,
    onRequest: ({ path }) => asked.push(path),
  });
  members.turn(A, "hung");

  await expect(members.time.run(client.keys.set("/a", "v"))).rejects.toMatchObject({ code: "E_TIMEOUT" });

  expect(asked).toEqual(["/v2/keys/a"]);
});
