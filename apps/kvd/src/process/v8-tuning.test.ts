import { execFileSync } from "node:child_process";
import process from "node:process";
import { setFlagsFromString } from "node:v8";
import { expect, test, vi } from "vitest";
import { compileSooner } from "./v8-tuning.ts";

vi.mock(import("node:v8"), async (original) => ({
  ...(await original()),
  setFlagsFromString: vi.fn<typeof setFlagsFromString>(),
}));

test("compileSooner keeps V8's thresholds in a container of 256 MiB", () => {
  vi.mocked(setFlagsFromString).mockClear();

  compileSooner(256 * 2 ** 20);

  expect(setFlagsFromString).not.toHaveBeenCalled();
});

// V8 renames flags between releases, and `setFlagsFromString` does not throw for an unknown one.
test("compileSooner sets only flags that this V8 has, each below its default", () => {
  const help = execFileSync(process.execPath, ["--v8-options"], { encoding: "utf8" });
  const defaults = new Map(
    help.matchAll(/default: (--[\w-]+)=(\d+)/g).map(([, name, value]) => [name, Number(value)]),
  );

  compileSooner(2 ** 30);

  const flags = vi.mocked(setFlagsFromString).mock.calls.map(([flag]) => flag.split("="));
  expect(flags).not.toEqual([]);
  expect(flags.filter(([name, value]) => Number(value) >= (defaults.get(name) ?? 0))).toEqual([]);
});
