// Resolves times in a synthetic WAL.

import { expect, test } from "vitest";
import { kvctl, request, temporaryDirectory, writeMember } from "../../../test/support/data.ts";
import { parseMoment } from "../moment.ts";

/** Encodes a SYNC request, whose time is protobuf field 15. */
function sync(seconds: number): Uint8Array {
  const field = [15 << 3];
  let rest = BigInt(seconds) * 1_000_000_000n;
  for (; rest >= 128n; rest >>= 7n) field.push(Number(rest & 127n) | 128);
  return Buffer.concat([request("SYNC", ""), Buffer.of(...field, Number(rest))]);
}

const put = (value: string): Uint8Array => request("PUT", "/1/k", value);

test("resolves a time despite clock steps, SYNCs without a time and uncommitted entries", async () => {
  using directory = temporaryDirectory();
  const requests = [
    put("a"),
    sync(10),
    put("b"),
    sync(0),
    sync(20),
    put("c"),
    sync(12),
    sync(30),
    put("d"),
    sync(40),
  ];
  await writeMember(directory.path, requests, { members: ["a", "b"], openCount: 2 });
  const run = (...argv: string[]) => kvctl(...argv, "/k", "--data-dir", directory.path);
  const at = (seconds: string) => run("export", "--at", `1970-01-01T00:00:${seconds}Z`);

  expect(await at("10")).toMatchObject({
    stdout: expect.stringContaining('"a"'),
    stderr: expect.stringContaining("using the state at index"),
  });
  expect((await at("11")).stdout).toContain('"a"');
  expect((await at("30")).stdout).toContain('"c"');
  expect(await at("09")).toMatchObject({ stdout: "", stderr: expect.stringContaining("--backup") });
  expect(await at("35")).toMatchObject({ stdout: "", stderr: expect.stringContaining("WAL ends") });
  expect((await run("history")).stdout.match(/\d\d(?=\.000Z)/g)).toEqual(["10", "20", "12"]);
});

test("rejects a time between distant SYNCs only if the key changed between them", async () => {
  using directory = temporaryDirectory();
  const other = request("PUT", "/1/other", "");
  await writeMember(directory.path, [put("a"), sync(10), put("b"), sync(20), other, sync(30), put("c")]);
  const at = (seconds: number) =>
    kvctl("export", "/k", "--at", `1970-01-01T00:00:${seconds}Z`, "--data-dir", directory.path);

  expect(await at(15)).toMatchObject({ stdout: "", stderr: expect.stringContaining("choose an index") });
  expect((await at(25)).stdout).toContain('"b"');
});

test.each([
  ["90", { index: 90 }],
  ["1m30s", { unixMs: 10_000, isAge: true }],
  ["1970-01-01T01:00:01.5+01:00", { unixMs: 1_500 }],
])("parses the moment %s", (text, moment) => {
  expect(parseMoment("to", text, 100_000)).toEqual(moment);
});

test.each(["", "-1", "1.5", "09:00", "2030-01-31", "2030-01-31T09:00:00", "2030-02-30T09:00:00Z"])(
  "rejects the moment %j",
  (text) => {
    expect(() => parseMoment("to", text, 100_000)).toThrow("--to must be an index");
  },
);

test("an age in days counts 24 hours for each", () => {
  expect(parseMoment("to", "2d", 172_800_005)).toEqual({ unixMs: 5, isAge: true });
});

test.each([
  ["fast", [700, 701, 1302, 1303, 704, 705]],
  ["slow", [700, 701, 102, 103, 704, 705]],
])("selects the right state before, during and after a %s clock", async (_, seconds) => {
  using directory = temporaryDirectory();
  await writeMember(
    directory.path,
    seconds.flatMap((time, at) => [put(`v${at}`), sync(time)]),
  );
  for (const [at, value] of [
    [700, "v0"],
    [702, "v1"],
    [704, "v4"],
  ] as const) {
    const time = new Date(at * 1000 + 500).toISOString();
    const { stdout } = await kvctl("export", "/k", "--at", time, "--data-dir", directory.path);
    expect(stdout).toContain(`"${value}"`);
  }
});
