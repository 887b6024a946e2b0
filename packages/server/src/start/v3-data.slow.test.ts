import { readdirSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";

const FIXTURES = join(import.meta.dirname, "../../../../conformance/fixtures/disk");
const LARGE_WAL = { timeout: 60_000 };

function unpack(name: string, directory: string): string {
  unpackArchive(join(FIXTURES, name, "data.tar.gz"), directory);
  return join(directory, "data");
}

async function takeOver(dataDir: string, featureLevel: 0 | 3): Promise<object> {
  const started = await startSingle(memberConfig(dataDir, { takeOverV3Data: true, featureLevel }));
  await using server = started.server;
  return { level: server.featureLevel, warns: started.lines.join().includes("are hidden") };
}

test("v3 keys prevent level 3 until kv has served level 0", LARGE_WAL, async () => {
  await using directory = await temporaryDirectory();
  const dataDir = unpack("v3423-mixed-v3", directory.path);
  const files = () =>
    readdirSync(dataDir, { recursive: true, encoding: "utf8" }).map((name) => [
      name,
      statSync(join(dataDir, name)).mtimeMs,
    ]);
  const before = files();

  await expect(takeOver(dataDir, 3)).rejects.toMatchObject({ fields: { code: "v3-data-hidden" } });
  expect(files()).toEqual(before);

  expect(await takeOver(dataDir, 0)).toEqual({ level: 0, warns: true });
  rmSync(join(dataDir, "member/log-id"), { force: true }); // kv 1.2 does not write it
  expect(await takeOver(dataDir, 3)).toEqual({ level: 3, warns: true });
});

test("a database without v3 data allows level 3", LARGE_WAL, async () => {
  await using directory = await temporaryDirectory();

  expect(await takeOver(unpack("v3423-v2only", directory.path), 3)).toEqual({ level: 3, warns: false });
});
