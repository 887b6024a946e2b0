import { pathsOf, reopenStorage } from "@kv/wal";
import { expect, test } from "vitest";
import { VERSION_CHECK_INTERVAL_MS } from "../config/config.ts";
import { advanceUntil, memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";

test.for([true, false])("resumes an upgrade only if it has marked the WAL (marked: %s)", async (isMarked) => {
  await using directory = await temporaryDirectory();
  const config = memberConfig(directory.path);
  await (await startSingle(config)).server.close();
  const { stable } = await reopenStorage(pathsOf(directory.path));
  if (isMarked) await stable.raiseFormat(2);
  await stable.close();

  const member = await startSingle(config);
  await using server = member.server;
  const endMs = member.clock.now() + 2 * VERSION_CHECK_INTERVAL_MS;
  await advanceUntil(member, () => member.clock.now() > endMs);
  expect(server.featureLevel).toBe(isMarked ? 3 : 0);
});
