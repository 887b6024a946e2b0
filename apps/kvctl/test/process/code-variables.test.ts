// Checks that `--allow-env` allows only the variables that it names, in each command that has the flag.

import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { startKvctl } from "../../../../testing/harness/holders.ts";
import { put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";

let member: Member;

beforeAll(async () => {
  member = await startSingle();
  for (const name of ["CDPATH", "PS4"]) await put(member.clientUrl, `/app/${name}`, "word");
});
afterAll(() => member[Symbol.asyncDispose]());

describe.each([
  ["exec", ["/app", "--", "env"]],
  ["export", ["--format=env", "/app"]],
])("%s", (command, rest) => {
  const start = (...allowed: readonly string[]) =>
    startKvctl(member.clientUrl, command, ...allowed.map((name) => `--allow-env=${name}`), ...rest);

  test.each([
    [["CDPATH"], "PS4"],
    [["PS4"], "CDPATH"],
    [["CDPATH", "ps4", "PS", "PS44"], "PS4"],
  ])("with --allow-env for %j, rejects %s", async (allowed, rejected) => {
    const kvctl = start(...allowed);

    expect(await kvctl.exit()).toMatchObject({ code: 1 });
    expect(kvctl.output).toBe("");
    expect(kvctl.log).toContain(`--allow-env ${rejected}`);
  });

  test("sets the variables if each is allowed", async () => {
    const kvctl = start("PS4", "CDPATH");

    expect(await kvctl.exit()).toMatchObject({ code: 0 });
    expect(kvctl.output.match(/\b(CDPATH|PS4)=\W?word/g)).toHaveLength(2);
  });
});
