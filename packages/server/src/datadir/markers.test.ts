import { mkdir, rename } from "node:fs/promises";
import { join } from "node:path";
import { nodeFileSystem } from "@kv/wal";
import { expect, test } from "vitest";
import { memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";
import { findReplacementMarker } from "./markers.ts";

const SWITCH = { replaceEtcd3: true, initialFeatureLevel: 3 } as const;

test("only a successful start records the switch, which keeps the level and survives a move of the data", async () => {
  await using directory = await temporaryDirectory();
  const { path } = directory;
  const invalid = memberConfig(path, { ...SWITCH, initialCluster: "other=http://127.0.0.1:1" });
  await expect(startSingle(invalid)).rejects.toMatchObject({ name: "StartError" });
  await (await startSingle(memberConfig(path))).server.close();
  expect(await findReplacementMarker(path, nodeFileSystem)).toBeNull();

  const { server } = await startSingle(memberConfig(path, SWITCH));
  await server.close();
  expect(server.featureLevel).toBe(0);
  expect(await findReplacementMarker(path, nodeFileSystem)).toBe(join(path, "member/replace-etcd3"));

  await mkdir(join(path, "replaced-1"));
  await rename(join(path, "member"), join(path, "replaced-1/member"));
  expect(await findReplacementMarker(path, nodeFileSystem)).toContain("replaced-1");
});
