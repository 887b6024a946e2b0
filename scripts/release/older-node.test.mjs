// Checks the error message on unsupported Node versions.

import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { OLDER_NODE } from "./older-node.mjs";

test.each([
  [
    "is too old",
    { version: "v18.20.8" },
    "This program needs Node.js 20.16 or newer, and this is v18.20.8.\n",
  ],
  [
    "writes wrong bytes",
    { version: "v22.7.0", getBuiltinModule: () => undefined },
    "Node.js v22.7.0 corrupts non-ASCII text: install 22.8 or newer.\n",
  ],
])("names the required version if Node %s", (_what, node, line) => {
  let said = "";
  const process = {
    ...node,
    stderr: { write: (text) => void (said += text) },
    exit: (status) => {
      throw new Error(`ended with ${status}`);
    },
  };

  expect(() => runInNewContext(OLDER_NODE, { process })).toThrow("ended with 1");
  expect(said).toBe(line);
});
