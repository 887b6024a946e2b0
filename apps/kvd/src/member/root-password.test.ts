import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMemoryServer, createServer } from "@kv/server";
import { expect, test } from "vitest";
import { recordingLogger } from "./recording-logger.test.support.ts";
import { recoverRoot } from "./root-password.ts";

test("a member can stop before the password of root is set", async () => {
  const dataDir = await mkdtemp(join(tmpdir(), "kvd-root-password-"));
  const logger = recordingLogger([]);
  const server = await createServer({ name: "a", dataDir }, { logger });
  let failureCount = 0;
  const log = {
    ...logger,
    error(message: string) {
      // Attempts without a pause would keep the event loop, and this test, for ever.
      if (++failureCount > 100) throw new Error(message);
    },
  };

  const ended = Promise.all([recoverRoot(server, "correct-horse", log), server.close()]);

  await expect(ended).resolves.toBeDefined();
  await rm(dataDir, { recursive: true });
});

test("a password of root that nobody is asked for, because authentication is off, is told of", async () => {
  const lines: string[] = [];
  const logger = recordingLogger([]);
  await using server = createMemoryServer({ name: "a", advertiseClientUrls: ["http://a:1"] }, { logger });

  await recoverRoot(server, "correct-horse", recordingLogger(lines));

  expect(lines).toEqual([
    expect.stringMatching(/^N the password of root is that of --root-password-file/),
    expect.stringMatching(/^W authentication is off: nobody is asked for that password/),
  ]);
  // An empty role for guests would refuse all programs at once.
  expect(lines[1]).toMatch(
    /`kvctl role remove guest` .*, `kvctl auth enable`, .* and at last `kvctl -u root role revoke guest /,
  );
});
