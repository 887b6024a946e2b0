import process from "node:process";
import { expect, onTestFinished, test, vi } from "vitest";
import { MemoryServer } from "../../test/support/http/memory-server.ts";
import { memberStatus, parseMemberStatus } from "./member-status.ts";

test("a member reports its status even if its current RSS is unavailable", () => {
  const rss = vi.spyOn(process.memoryUsage, "rss").mockImplementation(() => {
    throw new Error("EMFILE: too many open files, uv_resident_set_memory");
  });
  onTestFinished(() => rss.mockRestore());

  const status = memberStatus(new MemoryServer(() => 0n), 1_800_000_000_000);

  expect(status.memoryBytes).toBeGreaterThan(1_000_000);
  expect(parseMemberStatus(JSON.stringify(status))).toEqual(status);
});
