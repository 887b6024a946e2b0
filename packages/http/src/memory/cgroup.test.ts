import { expect, test } from "vitest";
import { cgroupLimitBytes } from "./cgroup.ts";

test.each<[string, string, Record<string, string>, number]>([
  ["v2, a parent's limit", "0::/a/b", { "a/memory.max": "512\n", "a/b/memory.max": "max\n" }, 512],
  ["v2, memory.high", "0::/", { "memory.max": "512\n", "memory.high": "400\n" }, 400],
  ["v2, no limit", "0::/a", { "a/memory.max": "max\n" }, 1024],
  [
    "v1 in a container, with a reservation",
    "5:cpu:/x\n4:memory:/docker/1\n0::/",
    { "memory/memory.limit_in_bytes": "2048\n", "memory/memory.soft_limit_in_bytes": "1024\n" },
    2048,
  ],
  ["no cgroups", "", {}, 1024],
])("corrects a reported limit of 1024: %s", (_, membership, files, expected) => {
  const read = (path: string): string | null =>
    path === "/proc/self/cgroup" ? membership : (files[path.replace("/sys/fs/cgroup/", "")] ?? null);
  expect(cgroupLimitBytes(1024, read)).toBe(expected);
});
