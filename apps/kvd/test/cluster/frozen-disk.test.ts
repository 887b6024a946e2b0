// Tests a member whose file system blocks writes, as during a volume snapshot.

import { readdir, realpath } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { startSingle } from "../../../../testing/harness/member.ts";
import { get, put } from "../../../../testing/harness/keys.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { delayWrites } from "../../../../testing/harness/slow-disk.ts";

test.runIf(isInstalled("strace", ["-V"]))("a member serves reads while a WAL write is blocked", async () => {
  await using member = await startSingle();
  await put(member.clientUrl, "/key", "1");
  const wal = await realpath(join(member.dataDir, "member/wal"));
  const segment = (await readdir(wal)).find((name) => name.endsWith(".wal"))!;

  // At level 0, the next SYNC entry provides the write.
  await using _ = await delayWrites(member.process, join(wal, segment), 600_000);

  expect((await get(member.clientUrl, "/key")).value).toBe("1");
});
