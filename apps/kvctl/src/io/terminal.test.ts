import { closeSync, openSync } from "node:fs";
import { expect, test } from "vitest";
import { hasColors, isScreen, isTerminal } from "./terminal.ts";

test.each([
  [{ TERM: "xterm" }, true, true],
  [{ TERM: "xterm", NO_COLOR: "" }, true, true],
  [{ TERM: "xterm", NO_COLOR: "1" }, false, true],
  [{ TERM: "xterm", NO_COLOR: "1", FORCE_COLOR: "1" }, false, true],
  [{ TERM: "dumb", FORCE_COLOR: "1" }, false, false],
  [{}, false, false],
])("%j has colors: %j, cursor movement: %j", (environment, colors, screen) => {
  expect(hasColors(environment)).toBe(colors);
  expect(isScreen(environment)).toBe(screen);
});

test.each(["/dev/null", "/dev/zero", import.meta.filename])("%s is not a terminal", (path) => {
  const fd = openSync(path, "r");
  expect(isTerminal(fd)).toBe(false);
  closeSync(fd);
});

test("a closed descriptor is not a terminal", () => {
  const fd = openSync("/dev/null", "r");
  closeSync(fd);
  expect(isTerminal(fd)).toBe(false);
});
