import { expect, test, vi } from "vitest";
import { Announcements } from "./announcements.ts";
import type { Logger } from "./logger.ts";
import { rememberingLogger } from "./server.test.support.ts";

test("a member that cannot go on names the cause behind the causes", () => {
  const error = vi.fn<Logger["error"]>();
  const logger: Logger = { ...rememberingLogger([]), error, child: () => logger };
  const cause = new Error("the snapshot cannot be written", { cause: new Error("EMFILE") });

  new Announcements(logger).cannotGoOn(new Error("the node has failed", { cause }));

  expect(error.mock.calls[0]?.[1]).toEqual({
    reason: "the node has failed: the snapshot cannot be written: EMFILE",
  });
});
