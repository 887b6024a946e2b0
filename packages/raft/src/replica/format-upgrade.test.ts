// Tests the switch to format 3, and the rules that it adds.

import { crc32 } from "node:zlib";
import { expect, test, vi } from "vitest";
import { Ledger } from "../../test/support/ledger.ts";
import { TestCluster } from "../testing/index.ts";
import { portableCrc32 } from "./checksum.ts";
import { CommandError, type ApplyContext } from "./index.ts";
import { parseJson, utf8 } from "./json.ts";
import { lengthOf, outcomeOf } from "./outcome.ts";

/** Throws a plain exception for "crash", and keeps each command's context as its line. */
class Journal extends Ledger {
  override apply(line: string, context?: ApplyContext): number {
    if (line === "crash") throw new Error("bug");
    if (line === "overdraft") throw new CommandError("no money", { code: "FUNDS", data: { lacking: 5 } });
    return super.apply(JSON.stringify(context));
  }
}

type Cluster = TestCluster<string | Uint8Array, number, Journal>;

const create = (options: object = {}): Cluster =>
  new TestCluster({ machine: () => new Journal(), ...options });
const contextsOf = (cluster: Cluster): ApplyContext[] =>
  cluster.machine("1").lines.map((line) => parseJson(line));

/** Returns a cluster whose member 3 has announced format 2, as 1.5 does. */
async function withOlderMember(options: object = {}): Promise<Cluster> {
  const cluster = create(options);
  const submits = cluster.ids.map((id) => {
    const { node } = cluster.replica(id);
    const submit = node.submit.bind(node);
    return vi.spyOn(node, "submit").mockImplementation((data) => {
      const entry = parseJson<unknown[]>(data);
      if (entry[0] === "format") return "ok";
      return submit(id === "3" && entry[0] === "session" ? utf8(JSON.stringify(entry.with(5, 2))) : data);
    });
  });
  await cluster.run(4_000);
  for (const submit of submits) submit.mockRestore();
  return cluster;
}

test("an exception in a new cluster's first command stops the member, even if another has never started", async () => {
  const cluster = create();
  cluster.crash("3");

  await expect(cluster.propose("1", "crash")).rejects.toThrow(/member \d failed: bug|the replica stopped/);
});

test.for([
  ["upgraded", 10],
  ["upgraded", 1_000],
  ["removed", 10],
] as const)(
  "the rules begin once the last older member is %s, with snapshotEntries %i",
  async ([event, snapshotEntries]) => {
    const cluster = await withOlderMember({ snapshotEntries });
    const retry = (): Promise<number> => cluster.propose("1", "crash", { requestId: "old" });
    for (let i = 0; i < 12; i++) await cluster.propose("1", "line");
    for (const id of ["1", "2"]) cluster.restart(id);
    await cluster.run(4_000);
    await expect(retry()).rejects.toStrictEqual(new CommandError("bug"));
    await expect(cluster.propose("1", "overdraft")).rejects.toStrictEqual(new CommandError("no money"));
    expect(contextsOf(cluster).at(-1)!.timeMs).toBe(0);

    if (event === "upgraded") cluster.restart("3");
    else await cluster.wait(cluster.replica("1").removeMember("3"));
    await cluster.run(4_000);
    cluster.restart("1");

    await expect(retry()).rejects.toStrictEqual(new CommandError("bug"));
    await expect(cluster.propose("1", "crash")).rejects.toThrow(/member \d failed: bug|the replica stopped/);
  },
);

test("strict stops a member before the switch too", async () => {
  const cluster = await withOlderMember({ strict: true });

  await expect(cluster.propose("1", "crash")).rejects.toThrow(/member \d failed: bug|the replica stopped/);
});

test("every member reports a rejection's code and data, and a reused request ID, also from a snapshot", async () => {
  const cluster = create();
  const expected = new CommandError("no money", { code: "FUNDS", data: { lacking: 5 } });
  const options = { requestId: 'é "\n' };

  for (const id of cluster.ids) {
    await expect(cluster.propose(id, "overdraft", options)).rejects.toStrictEqual(expected);
    for (const other of ["overdrafT", utf8('"overdraft"]')])
      await expect(cluster.propose(id, other, options)).rejects.toMatchObject({
        code: "E_REQUEST_ID_REUSED",
      });
    for (let i = 0; i < 10; i++) await cluster.propose(id, "line");
    for (const member of cluster.ids) cluster.restart(member);
  }

  await cluster.converge();
  expect(cluster.machine("1").lines).toHaveLength(30);
});

test("all members see the same index and time, and a delayed command does not turn the time back", async () => {
  const cluster = create({ snapshotEntries: 1 });
  await cluster.run(3_000);
  const [leader, follower] = [cluster.leader!, cluster.ids.find((id) => id !== cluster.leader)!];
  await cluster.propose(leader, "first");
  cluster.partition([follower]);
  const delayed = cluster.propose(follower, "delayed");
  await cluster.run(500);
  await cluster.propose(leader, "second");
  cluster.restart(leader);
  cluster.heal();
  await delayed;

  await cluster.converge();
  const [first, second, third] = contextsOf(cluster);
  expect(first!.timeMs).toBeGreaterThanOrEqual(Date.UTC(2030, 0, 1) + 3_000);
  expect(second!.timeMs).toBeGreaterThanOrEqual(first!.timeMs + 500);
  expect([second!.index, third!.timeMs]).toEqual([first!.index + 1, second!.timeMs]);
});

test("a rejection's size counts its data, but not its message, and invalid data is reported", () => {
  const onError = vi.fn<(error: unknown) => void>();
  const outcomeFor = (message: string, data: unknown): string =>
    outcomeOf(
      () => {
        throw new CommandError(message, { data });
      },
      { isStrict: true, hasDetails: true, onError },
    );

  expect(lengthOf(outcomeFor(',"details":', "x".repeat(500)))).toBe(lengthOf(outcomeFor("no", "")) + 500);
  expect(outcomeFor("no", new Map())).toContain("was rejected, but its error is invalid: Map");
  expect(onError).toHaveBeenCalledOnce();
});

test("browsers compute the same checksums as Node.js", () => {
  const data = Uint8Array.from({ length: 256 }, (_, i) => i);

  for (const seed of [0, 0x5b]) expect(portableCrc32(data, seed)).toBe(crc32(data, seed));
});
