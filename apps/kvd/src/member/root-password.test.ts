import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryServer, createServer } from "@kv/server";
import { expect, test } from "vitest";
import { coded, recordingLogger } from "../../test/support/recording-logger.ts";
import { recoverRoot } from "./root-password.ts";

test("lets the member stop before the root password is set", async () => {
  const dataDir = await mkdtemp(join(tmpdir(), "kvd-root-password-"));
  const logger = recordingLogger([]);
  const server = await createServer({ name: "a", dataDir }, { logger });
  let failureCount = 0;
  const log = {
    ...logger,
    error(message: string) {
      // Retries without a delay would block the event loop and hang this test.
      if (++failureCount > 100) throw new Error(message);
    },
  };

  const ended = Promise.all([recoverRoot(server, "correct-horse", log), server.close()]);

  await expect(ended).resolves.toBeDefined();
  await rm(dataDir, { recursive: true });
});

test("warns if auth is disabled", async () => {
  const lines: string[] = [];
  const logger = recordingLogger([]);
  await using server = createMemoryServer({ name: "a", advertiseClientUrls: ["http://a:1"] }, { logger });

  await recoverRoot(server, "correct-horse", recordingLogger(lines));

  expect(coded(lines)).toEqual(["code=root-password-set", "code=root-password-auth-disabled"]);
});
