import { expect, test } from "vitest";
import { recordingLogger } from "../../test/support/recording-logger.ts";
import { ProxyEndpoints } from "./endpoints.ts";

/** A cluster whose nth peer URL and nth client URL belong to the same member. */
interface Cluster {
  readonly id?: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
}

/** Fake dependencies for ProxyEndpoints, with a manual clock. */
class Fixture {
  readonly log: string[] = [];
  readonly queried: string[] = [];
  readonly saved: (readonly string[])[] = [];
  readonly delays: number[] = [];
  cluster: Cluster | null = null;
  /** Other clusters, by the peer URL at which they respond. */
  others: Record<string, Cluster> = {};
  /** Peer URLs whose queries never settle. */
  hanging: readonly string[] = [];
  unreachable: readonly string[] = [];
  configured: readonly string[] = [];
  nowMs = 1;
  #callback: (() => void) | null = null;

  endpoints(
    refreshIntervalMs = 30_000,
    peerUrls: readonly string[] = ["http://p1:1", "http://p2:1"],
  ): ProxyEndpoints {
    return new ProxyEndpoints(
      { peerUrls, refreshIntervalMs, failureWaitMs: 5_000 },
      {
        query: (url, signal) => {
          this.queried.push(url);
          if (this.hanging.includes(url)) {
            return new Promise((_, reject) =>
              signal.addEventListener("abort", () => reject(new Error("closed"))),
            );
          }
          const cluster = this.others[url] ?? this.cluster;
          if (cluster === null || this.unreachable.includes(url)) return Promise.reject(new Error("refused"));
          const members = cluster.peerUrls.map((peerUrl, at) => ({
            peerUrls: [peerUrl],
            clientUrls: cluster.clientUrls.slice(at, at + 1),
          }));
          return Promise.resolve({ from: url, clusterId: cluster.id ?? "ours", members });
        },
        configured: () => Promise.resolve(this.configured),
        save: (urls) => {
          this.saved.push(urls);
          return Promise.resolve();
        },
        clock: {
          now: () => this.nowMs,
          after: (delayMs, callback) => {
            this.delays.push(delayMs);
            this.#callback = callback;
            return () => (this.#callback = null);
          },
        },
        random: () => 0,
        logger: recordingLogger(this.log),
      },
    );
  }

  get isWaiting(): boolean {
    return this.#callback !== null;
  }

  /** Also waits for the first refresh, which can outlast `start`. */
  async start(endpoints: ProxyEndpoints): Promise<void> {
    await endpoints.start();
    await new Promise((resolve) => setImmediate(resolve));
  }

  /** Fires the timer and lets the refresh finish. */
  async tick(): Promise<void> {
    const callback = this.#callback;
    this.#callback = null;
    callback?.();
    await new Promise((resolve) => setImmediate(resolve));
  }
}

const TWO: Cluster = {
  peerUrls: ["http://p1:1", "http://p3:1"],
  clientUrls: ["http://c1:1", "http://c2:1"],
};

test("takes the endpoints from a responding peer and saves the peer URLs", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  fixture.unreachable = ["http://p1:1"];
  const endpoints = fixture.endpoints();

  await fixture.start(endpoints);

  // With random() = 0, the shuffle swaps the two.
  expect(endpoints.available).toStrictEqual(["http://c2:1", "http://c1:1"]);
  expect(fixture.queried).toStrictEqual(["http://p1:1", "http://p2:1"]);
  expect(fixture.saved.at(-1)).toStrictEqual(TWO.peerUrls);
  expect(fixture.log).toStrictEqual([
    'I endpoints found ["http://c2:1" "http://c1:1"]',
    "N updated peer urls in cluster file from [http://p1:1 http://p2:1] to [http://p1:1 http://p3:1]",
  ]);
  await fixture.tick();
  expect(fixture.queried.slice(2)).toStrictEqual(["http://p1:1", "http://p3:1"]);
});

test("retries after a second if no peer responds and the interval is long", async () => {
  const fixture = new Fixture();
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);
  expect(endpoints.available).toStrictEqual([]);

  fixture.cluster = TWO;
  await fixture.tick();
  expect(endpoints.available).toHaveLength(2);

  expect(fixture.delays).toStrictEqual([1_000, 30_000]);
});

test("skips a member that serves no clients", async () => {
  const fixture = new Fixture();
  fixture.cluster = { ...TWO, clientUrls: ["http://c1:1", "http://none.invalid:0"] };
  const endpoints = fixture.endpoints();

  await fixture.start(endpoints);

  expect(endpoints.available).toStrictEqual(["http://c1:1"]);
});

test("keeps its endpoints while no peer responds", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  fixture.cluster = null;
  await fixture.tick();
  expect(endpoints.available).toHaveLength(2);
  expect(fixture.delays).toStrictEqual([30_000, 1_000]);

  fixture.cluster = { ...TWO, clientUrls: ["http://c3:1"] };
  await fixture.tick();
  expect(endpoints.available).toStrictEqual(["http://c3:1"]);
});

test("falls back to the flags to find a cluster that was rebuilt elsewhere", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  fixture.configured = ["http://p2:1", "http://new:1"];
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);
  expect(fixture.queried).toStrictEqual(["http://p1:1", "http://p2:1"]);

  fixture.unreachable = ["http://p1:1", "http://p3:1"];
  fixture.cluster = { peerUrls: ["http://new:1"], clientUrls: ["http://c9:1"] };
  await fixture.tick();

  expect(fixture.queried.slice(2)).toStrictEqual([
    "http://p1:1",
    "http://p3:1",
    "http://p2:1",
    "http://new:1",
  ]);
  expect(endpoints.available).toStrictEqual(["http://c9:1"]);
  expect(fixture.saved.at(-1)).toStrictEqual(["http://new:1"]);
});

const THREE: Cluster = {
  peerUrls: ["http://p1:1", "http://p2:1", "http://p3:1"],
  clientUrls: ["http://c1:1", "http://c2:1", "http://c3:1"],
};
const singleMember = (n: number): Cluster => ({
  id: "new",
  peerUrls: [`http://p${n}:1`],
  clientUrls: [`http://c${n}:1`],
});

test.each([1, 2, 3])("skips member %i while it runs as a separate cluster", async (n) => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);
  await fixture.tick();

  fixture.others = { [`http://p${n}:1`]: singleMember(n) };
  await fixture.tick();
  await fixture.tick();

  expect(endpoints.available.toSorted()).toStrictEqual(THREE.clientUrls.toSpliced(n - 1, 1));
  expect(fixture.saved.at(-1)).toStrictEqual(THREE.peerUrls);
  expect(fixture.log.filter((line) => line.startsWith("W"))).toStrictEqual([
    expect.stringContaining(`code=proxy-foreign-member url=http://p${n}:1`),
  ]);
  fixture.others = {};
  await fixture.tick();
  expect(endpoints.available).toHaveLength(3);
});

test.each(["is already running", "starts"])(
  "skips a foreign member while only one other responds, if the proxy %s",
  async (when) => {
    const fixture = new Fixture();
    fixture.cluster = THREE;
    fixture.others = { "http://p1:1": singleMember(1) };
    const endpoints = fixture.endpoints(30_000, THREE.peerUrls);
    if (when === "starts") fixture.unreachable = ["http://p2:1"];
    await fixture.start(endpoints);

    fixture.unreachable = ["http://p2:1"];
    await fixture.tick();

    expect(endpoints.available.toSorted()).toStrictEqual(["http://c2:1", "http://c3:1"]);
    expect(fixture.saved.at(-1)).toStrictEqual(THREE.peerUrls);
  },
);

test("skips a foreign member if the cluster ID has changed and another member is down", async () => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  fixture.cluster = { ...THREE, id: "restored" };
  fixture.others = { "http://p1:1": singleMember(1) };
  fixture.unreachable = ["http://p2:1"];
  await fixture.tick();

  expect(endpoints.available.toSorted()).toStrictEqual(["http://c2:1", "http://c3:1"]);
  expect(fixture.saved.at(-1)).toStrictEqual(THREE.peerUrls);
});

test("skips a foreign member that lists the same members under another cluster token", async () => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  fixture.others = { "http://p1:1": { ...THREE, id: "new" } };
  fixture.unreachable = ["http://p2:1"];
  await fixture.tick();

  expect(endpoints.available.toSorted()).toStrictEqual(["http://c2:1", "http://c3:1"]);
});

test("follows the majority if a foreign member responds first at startup", async () => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  fixture.others = { "http://p1:1": { ...THREE, id: "new" } };
  const endpoints = fixture.endpoints(30_000, THREE.peerUrls);

  await fixture.start(endpoints);

  expect(endpoints.available.toSorted()).toStrictEqual(["http://c2:1", "http://c3:1"]);
});

test("follows a cluster restored on one machine once the old members are stopped", async () => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  fixture.others = { "http://p3:1": singleMember(3) };
  fixture.cluster = null;
  await fixture.tick();

  expect(endpoints.available).toStrictEqual(["http://c3:1"]);
  expect(fixture.log).toContainEqual(
    expect.stringContaining("code=proxy-cluster-changed clusterId=new previous=ours"),
  );
});

test("starts without waiting for a dead member", async () => {
  const fixture = new Fixture();
  fixture.cluster = THREE;
  fixture.hanging = ["http://p1:1"];
  const endpoints = fixture.endpoints();

  await fixture.start(endpoints);

  expect(endpoints.available).toHaveLength(3);
  await endpoints.close();
});

test("does not trust a single-member cluster before the other peers respond", async () => {
  const fixture = new Fixture();
  fixture.others = { "http://p1:1": singleMember(1) };
  fixture.hanging = ["http://p2:1"];
  const endpoints = fixture.endpoints();

  const started = endpoints.start();
  await fixture.tick();

  expect(endpoints.available).toStrictEqual([]);
  await endpoints.close();
  await started;
});

test("logs each outage once", async () => {
  const fixture = new Fixture();
  const endpoints = fixture.endpoints();
  const outages = () => fixture.log.filter((line) => line.includes("code=proxy-peers-unreachable")).length;

  await fixture.start(endpoints);
  await fixture.tick();
  expect(outages()).toBe(1);
  expect(fixture.log).toContain(
    "W could not get cluster response from http://p2:1: refused [code=proxy-peer-failed]",
  );
  fixture.cluster = TWO;
  await fixture.tick();
  fixture.cluster = null;
  await fixture.tick();
  expect(outages()).toBe(2);
});

test("keeps a short refresh interval without endpoints, down to 100 ms", async () => {
  const [short, none] = [new Fixture(), new Fixture()];
  await short.endpoints(29_999).start();
  await none.endpoints(0).start();

  expect(short.delays).toStrictEqual([29_999]);
  expect(none.delays).toStrictEqual([100]);
});

test("skips a failed endpoint for the failure wait or until the next refresh", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  endpoints.markFailed("http://c2:1");
  expect(endpoints.available).toStrictEqual(["http://c1:1"]);
  expect(fixture.log).toContain(
    "W marked endpoint http://c2:1 unavailable [code=proxy-endpoint-unavailable]",
  );
  fixture.nowMs += 4_999;
  expect(endpoints.available).toHaveLength(1);
  fixture.nowMs += 1;
  expect(endpoints.available).toHaveLength(2);

  endpoints.markFailed("http://c1:1");
  await fixture.tick();
  expect(endpoints.available).toHaveLength(2);
});

test("keeps a deprioritized endpoint last until the next refresh", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);
  const [first = "", second = ""] = endpoints.available;

  endpoints.putLast(first);

  expect(endpoints.available).toStrictEqual([second, first]);
  await fixture.tick();
  expect(endpoints.available).toStrictEqual([first, second]);
});

test("skips an invalid client URL with a warning", async () => {
  const fixture = new Fixture();
  fixture.cluster = { ...TWO, clientUrls: ["nonsense", "http://c1:1"] };
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);

  expect(endpoints.available).toStrictEqual(["http://c1:1"]);
  expect(fixture.log).toContain("W upstream URL invalid: nonsense [code=proxy-endpoint-invalid]");
});

test("keeps running if the cluster file cannot be written", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  const endpoints = fixture.endpoints();
  fixture.saved.push = () => {
    throw new Error("disk full");
  };
  await fixture.start(endpoints);

  expect(endpoints.available).toHaveLength(2);
  expect(fixture.log).toContain("W error on writing urls disk full [code=proxy-cluster-file-write-failed]");
});

test("stops refreshing after close", async () => {
  const fixture = new Fixture();
  fixture.cluster = TWO;
  const endpoints = fixture.endpoints();
  await fixture.start(endpoints);
  expect(fixture.isWaiting).toBe(true);

  await endpoints.close();
  await endpoints.close();

  expect(fixture.isWaiting).toBe(false);
});
