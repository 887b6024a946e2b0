import process from "node:process";
import { expect, onTestFinished, test } from "vitest";
import { Client } from "../client.ts";

function pretendNode(version: string): void {
  const { node } = process.versions;
  Object.defineProperty(process.versions, "node", { value: version });
  onTestFinished(() => void Object.defineProperty(process.versions, "node", { value: node }));
}

test.each([
  ["20.19.0", "the kv client needs Node.js 26 or later, and this is 20.19.0"],
  ["25.9.0", "the kv client needs Node.js 26 or later, and this is 25.9.0"],
])("rejects Node.js %s with a one-line error", (version, message) => {
  pretendNode(version);

  expect(() => new Client()).toThrow(expect.objectContaining({ code: "E_CONFIG", message }));
});

test.each(["26.0.0", "27.0.0-nightly1"])("accepts Node.js %s", (version) => {
  pretendNode(version);

  expect(() => new Client()).not.toThrow();
});

test("accepts Deno, whichever version of Node.js it imitates", () => {
  pretendNode("24.2.0");
  Object.defineProperty(process.versions, "deno", { value: "2.9.6", configurable: true });
  onTestFinished(() => void Reflect.deleteProperty(process.versions, "deno"));

  expect(() => new Client()).not.toThrow();
});
