// Tests state machines that fail or are asynchronous.

import { buffer } from "node:stream/consumers";
import { setTimeout as delay } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import { CommandError } from "../src/index.ts";
import { Ledger, linesOf, PATIENT, Site } from "./cluster.test.support.ts";

function failOnce(machine: Ledger, error: Error): void {
  vi.spyOn(machine, "apply").mockImplementationOnce(() => {
    throw error;
  });
}

test("a local exception stops the member, which catches up after a restart", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b", "c"]);
  const { a, c } = await site.startAll(members);
  const cause = new Error("disk full");
  await linesOf(c);
  failOnce(c.machine, cause);

  await Promise.all([
    a.replica.propose("x", PATIENT),
    expect(c.replica.stopped).rejects.toMatchObject({ code: "E_FATAL", cause }),
  ]);

  await expect(c.replica.read()).rejects.toMatchObject({ code: "E_FATAL" });
  expect(await linesOf(await site.start("c", members))).toContain("x");
});

test("a cluster that a command has stopped recovers once apply rejects that command", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  const { a } = await site.startAll(members);
  failOnce(a.machine, new Error("bug"));
  await Promise.allSettled([a.replica.propose("fatal", PATIENT), a.replica.stopped]);
  const machine = new Ledger();
  const apply = vi.spyOn(machine, "apply").mockImplementation((line) => {
    if (line === "fatal") throw new CommandError("invalid");
    return Ledger.prototype.apply.call(machine, line);
  });

  const { replica } = await site.start("a", members, { machine });
  await replica.propose("next", PATIENT);

  expect(apply.mock.calls.map(([line]) => line)).toEqual(["a", "fatal", "next"]);
  expect(await linesOf({ replica, machine })).toEqual(["a", "next"]);
});

test.for([
  [true, new CommandError("no"), 0],
  [false, new CommandError("no"), 0],
  [false, new Error("no"), 1],
] as const)(
  "with strict %s, %s rejects the command and is logged %i times",
  async ([strict, error, count]) => {
    const site = new Site();
    const { a } = await site.startAll(await site.addresses(["a"]), { strict });
    failOnce(a.machine, error);

    await expect(a.replica.propose("x", PATIENT)).rejects.toStrictEqual(new CommandError("no"));

    expect(site.codes.filter((code) => code === "machine-apply-failed")).toHaveLength(count);
    expect(await a.replica.propose("y", PATIENT)).toBe(2);
  },
);

test("a start awaits an asynchronous restore, and fails if that fails or leaves chunks unread", async () => {
  const site = new Site();
  const members = await site.addresses(["a"]);
  const { a } = await site.startAll(members);
  await a.replica.node.takeSnapshot();
  await a.replica.propose("after the snapshot", PATIENT);
  await site.stopAll();
  const linesWith = async (methods: object): Promise<readonly string[]> => {
    const machine = Object.assign(new Ledger(), methods);
    await using replica = (await site.start("a", members, { machine })).replica;
    return await linesOf({ replica, machine });
  };

  await expect(linesWith({ restore: () => Promise.reject(new Error("bug")) })).rejects.toMatchObject({
    cause: { message: "bug" },
  });
  await expect(linesWith({ async restoreStream() {} })).rejects.toMatchObject({ code: "E_FATAL" });
  await expect(linesWith({ async apply() {} })).rejects.toThrow("machine.apply: must be synchronous");
  expect(await linesWith({ restore })).toEqual(["a", "after the snapshot"]);
  expect(await linesWith({ restoreStream })).toEqual(["a", "after the snapshot"]);
});

async function restore(this: Ledger, data: Uint8Array): Promise<void> {
  await delay(20);
  Ledger.prototype.restore.call(this, data);
}

async function restoreStream(this: Ledger, chunks: AsyncIterable<Uint8Array>): Promise<void> {
  this.restore(await buffer(chunks));
}
