import type { Logger } from "@kv/http";
import { expect, test, vi } from "vitest";
import { LifecycleLog } from "./lifecycle-log.ts";
import { rememberingLogger } from "../../test/support/server.ts";

test("a fatal error is logged with its whole cause chain", () => {
  const error = vi.fn<Logger["error"]>();
  const logger: Logger = { ...rememberingLogger([]), error, child: () => logger };
  const cause = new Error("the snapshot cannot be written", { cause: new Error("EMFILE") });

  new LifecycleLog(logger).fatal(new Error("the node has failed", { cause }));

  expect(error.mock.calls[0]?.[1]).toEqual({
    code: "member-failed",
    reason: "the node has failed: the snapshot cannot be written: EMFILE",
  });
});
