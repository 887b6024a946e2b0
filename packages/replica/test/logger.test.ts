// Tests log output and the reports of leader changes.

import { Console } from "node:console";
import { PassThrough } from "node:stream";
import { parseNodeId } from "@kv/raft";
import { pino } from "pino";
import { expect, test, vi } from "vitest";
import { MemberLogger } from "../src/logger.ts";
import { PATIENT, Site } from "./cluster.test.support.ts";

const POLL = { timeout: 60_000 };

test("pino gets every field, and members by name", async () => {
  const site = new Site();
  const lines: string[] = [];
  const logger = pino({ level: "debug" }, { write: (line) => lines.push(line) }).child({ app: "test" });
  const { a, b } = await site.startAll(await site.addresses(["a", "b", "c"]), { logger });
  const nodeIds = a.replica.members.map(({ nodeId }) => nodeId);

  await a.replica.transferLeader("b", PATIENT);
  await a.replica.removeMember("c", PATIENT);
  await b.replica.stop();

  const records = lines.map((line): unknown => JSON.parse(line));
  for (const fields of [
    { msg: "leader changed", member: "a", leader: "b", app: "test" },
    { msg: "removed peer", member: "a", peer: "c", app: "test" },
  ])
    expect(records).toContainEqual(expect.objectContaining(fields));
  for (const nodeId of nodeIds) expect(lines.filter((line) => line.includes(`"${nodeId}"`))).toEqual([]);
});

test("console gets every field", async () => {
  const site = new Site();
  const stdout = new PassThrough({ encoding: "utf8" });

  await site.startAll(await site.addresses(["a"]), { logger: new Console({ stdout, colorMode: false }) });

  expect(stdout.read()).toContain("leader changed { member: 'a', leader: 'a' }");
});

test.for(["peer", "from", "to"])("every level and every child logs the field %s by name", (field) => {
  const write = vi.fn<(message: string, fields?: object) => void>();
  const root = new MemberLogger({ debug: write, info: write, warn: write, error: write }, { member: "a" });
  const nodeId = parseNodeId("1f");
  const loggers = [root, root.child({}), root.child({}).child({})];
  root.addNames([{ id: "b", nodeId, address: "b" }]);

  for (const logger of loggers) {
    for (const level of ["debug", "info", "notice", "warn", "error"] as const) {
      logger[level]("text", { [field]: nodeId });
      expect(write.mock.calls.splice(0)).toEqual([["text", { member: "a", [field]: "b" }]]);
    }
  }
});

test("onLeaderChange gets the leaders' names, and null when the member stops", async () => {
  const site = new Site();
  const members = await site.addresses(["a", "b"]);
  const leaders: (string | null)[] = [];
  const { a } = await site.startAll({ a: members.a }, { onLeaderChange: (leader) => leaders.push(leader) });
  await (await site.start("b", members, { join: true })).replica.ready();

  await a.replica.transferLeader("b", PATIENT);
  await expect.poll(() => leaders.at(-1), POLL).toBe("b");
  await a.replica.stop();

  expect([leaders[0], leaders.at(-1)]).toEqual(["a", null]);
  expect(leaders.filter((leader, i) => leader === leaders[i + 1])).toEqual([]);
});

test("an exception in onLeaderChange stops the member", async () => {
  const site = new Site();
  const cause = new Error("bug");

  const { replica } = await site.start("a", await site.addresses(["a"]), {
    onLeaderChange() {
      throw cause;
    },
  });

  await expect(replica.stopped).rejects.toMatchObject({ code: "E_FATAL", cause });
});
