import { expect, onTestFinished, test, vi } from "vitest";

test("examples/replica.mts applies a command from each member", async () => {
  const log = vi.spyOn(console, "log").mockImplementation(() => undefined);
  onTestFinished(() => log.mockRestore());

  await import(new URL("../../examples/replica.mts", import.meta.url).pathname);

  expect(log.mock.calls.join(" ")).toBe("a,5 b,10 c,15");
});
