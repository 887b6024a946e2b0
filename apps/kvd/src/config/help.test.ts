// Checks what `kvd --help` prints against the configuration and the README.

import { readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { FlagSet } from "./flag-set.ts";
import { DOCUMENTED_FLAGS } from "./flags.ts";
import { FIRST_COMMAND, flagList } from "./help.ts";

function serverConfig(...args: string[]) {
  const flags = new FlagSet();
  flags.parse(["--advertise-client-urls=http://localhost:2379,http://localhost:4001", ...args]);
  return configFrom(flags).server;
}

test("passing a flag's printed default changes nothing, unless its help describes the unset case", () => {
  const unexplained = DOCUMENTED_FLAGS.filter(
    ([name, { initial, description }]) =>
      initial !== "" &&
      !description.includes("if unset") &&
      !isDeepStrictEqual(serverConfig(`--${name}=${initial}`), serverConfig()),
  );

  expect(unexplained.map(([name]) => name)).toEqual([]);
});

test("begins with the README's command", () => {
  const readme = readFileSync(new URL("../../../../README.md", import.meta.url), "utf8");

  expect(readme.split("\n")).toContain(FIRST_COMMAND.split("\n")[0]);
});

test("names ignored flags only in its last line", () => {
  const lines = flagList().trimEnd().split("\n");

  for (const flag of ["--experimental-v3demo", "--max-result-buffer"])
    expect(lines.filter((line) => line.includes(flag))).toEqual([lines.at(-1)]);
});
