import process from "node:process";
import { expect, onTestFinished, test } from "vitest";
import { Client } from "../client.ts";

function pretendNode(version: string): void {
  const { node } = process.versions;
  Object.defineProperty(process.versions, "node", { value: version });
  onTestFinished(() => void Object.defineProperty(process.versions, "node", { value: node }));
}

test.each([
  ["18.20.8", "the kv client needs Node.js 20.18.1 or later, and this is 18.20.8"],
  ["20.9.0", "the kv client needs Node.js 20.18.1 or later, and this is 20.9.0"],
  ["22.7.0", "Node.js 22.7.0 corrupts non-ASCII text: install a later version"],
])("rejects Node.js %s with a one-line error", (version, message) => {
  pretendNode(version);

  expect(() => new Client()).toThrow(expect.objectContaining({ code: "E_CONFIG", message }));
});

test.each(["20.18.1", "22.0.0", "27.0.0-nightly1"])("accepts Node.js %s", (version) => {
  pretendNode(version);

  expect(() => new Client()).not.toThrow();
});
