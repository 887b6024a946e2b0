import { expect, test } from "vitest";
import { DuplicateMemberDetector } from "./duplicate-member.ts";

test("detects two alternating processes and returns the other one's address", () => {
  const processes = new DuplicateMemberDetector();
  const observe = ["one", "two", "one", "two", "one"].map((name) => processes.observe(name, `of ${name}`));

  expect(observe).toEqual([null, null, null, "of one", "of two"]);
});

test("ignores restarts and a late request from the previous process", () => {
  const processes = new DuplicateMemberDetector();
  const names = ["1", "1", "2", "1", "2x", "3", "3", "4", "3", "5", "6", "7", "8", "9", "10", "11", "12"];

  expect(names.map((name) => processes.observe(name, "")).every((address) => address === null)).toBe(true);
});

test("ignores members that send no process ID", () => {
  const processes = new DuplicateMemberDetector();

  expect(["", "", ""].map((name) => processes.observe(name, ""))).toEqual([null, null, null]);
});
