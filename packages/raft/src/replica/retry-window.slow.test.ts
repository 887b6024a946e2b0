// Tests the retry window, binary commands and the upgrade to format 2 that both need.

import { expect, test } from "vitest";
import { TestCluster } from "../testing/index.ts";
import { parseJson, utf8 } from "./json.ts";

const MI = 1024 * 1024;

/** Counts commands. A number returns a result of that length, and bytes are returned as a list. */
class Tally {
  count = 0;
  apply(command: number | Uint8Array): string | number[] {
    this.count++;
    if (typeof command === "number") return String(this.count).padEnd(command);
    const bytes = [...command];
    command.fill(0); // must not affect the raft log
    return bytes;
  }
  snapshot = (): Uint8Array => utf8(String(this.count));
  restore = (data: Uint8Array): void => void (this.count = parseJson(data));
}

type Cluster = TestCluster<number | Uint8Array, string | number[], Tally>;

const create = (options: object = {}): Cluster => new TestCluster({ machine: () => new Tally(), ...options });

/** Loses the release entries that a member's current process submits. */
function loseReleases(cluster: Cluster, id: string): void {
  const { node } = cluster.replica(id);
  const submit = node.submit.bind(node);
  node.submit = (data) => (parseJson<unknown[]>(data)[0] === "release" ? "ok" : submit(data));
}

/** Proposes commands whose results have 1 Mi characters each. */
async function flood(cluster: Cluster, count: number, prefix = "large"): Promise<void> {
  for (let i = 0; i < count; i++) await cluster.propose("1", MI, { requestId: `${prefix} ${i}` });
}

test("remembers a request ID for 30 s beyond the table's usual size, across snapshots and restarts", async () => {
  const cluster = create();
  const pay = (): Promise<unknown> => cluster.propose("2", 0, { requestId: "payment" });
  await pay();
  await flood(cluster, 10);
  await cluster.run(28_000);
  expect(await pay()).toBe("1");
  for (let i = 0; i < 10; i++) await cluster.propose("1", 0);
  for (const id of cluster.ids) cluster.restart(id);
  expect(await pay()).toBe("1");

  await cluster.run(31_000);

  expect(await pay()).toBe("22");
  await cluster.converge();
});

test("rejects new request IDs with E_BUSY while the window is full", async () => {
  const cluster = create({ size: 1, snapshotEntries: 1_000 });
  await cluster.propose("1", 0, { requestId: "payment" });
  await flood(cluster, 64);

  await expect(cluster.propose("1", 0, { requestId: "new" })).rejects.toMatchObject({ code: "E_BUSY" });
  expect(await cluster.propose("1", 0, { requestId: "payment" })).toBe("1");
  expect(await cluster.propose("1", 0)).toBe("66");
  await cluster.run(31_000);
  expect(await cluster.propose("1", 0, { requestId: "new" })).toBe("67");
});

test("sends no command until the cluster has switched to format 2, which any one member proposes", async () => {
  const cluster = create({ snapshotEntries: 1_000 });
  for (const id of cluster.ids) loseReleases(cluster, id);
  const pay = (): Promise<unknown> => cluster.propose("1", 0, { requestId: "payment" });
  await expect(pay()).rejects.toMatchObject({ code: "E_PROPOSAL_DROPPED" });

  cluster.restart("3");

  expect(await pay()).toBe("1");
  await flood(cluster, 9);
  expect(await pay()).toBe("1");
  await cluster.converge();
});

test.for([[[]], [[0, 10, 10, 255, 91]]])(
  "replicates the bytes %j while a member has never started",
  async ([bytes]) => {
    const cluster = create();
    cluster.crash("3");
    const command = Uint8Array.from(bytes!);

    const proposal = cluster.propose("1", command, { timeoutMs: 10_000 });
    command.fill(7);

    expect(await proposal).toEqual(bytes);
    await cluster.converge();
  },
);
