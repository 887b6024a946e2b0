// Checks the error message on unsupported Node versions.

import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";
import { NODE_CHECK } from "./node-check.mjs";

test.each([
  ["20.19.0", ["This program needs Node.js 26 or newer, and this is v20.19.0.\n", 1]],
  ["25.9.0", ["This program needs Node.js 26 or newer, and this is v25.9.0.\n", 1]],
  ["26.0.0", []],
  ["100.0.0", []],
])("on Node.js %s, the check reports %j", (node, expected) => {
  const calls = [];
  const record = (value) => void calls.push(value);
  const process = { version: `v${node}`, versions: { node }, stderr: { write: record }, exit: record };

  runInNewContext(NODE_CHECK, { process });

  expect(calls).toStrictEqual(expected);
});
