// Checks the defaults that `kvd --help` prints against the configuration.

import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { configFrom } from "./config.ts";
import { FlagSet } from "./flag-set.ts";
import { DOCUMENTED_FLAGS } from "./flags.ts";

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
