import { mkdir, mkdtemp, readdir, readFile, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { PowerLossModel } from "../../../../testing/support/power-loss.mjs";
import { ClusterFile } from "./cluster-file.ts";

let dir: string;
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-proxy-"));
});
afterEach(() => rm(dir, { recursive: true, force: true }));

test("writes etcd's format with owner-only permissions and leaves no temporary file", async () => {
  const file = new ClusterFile(join(dir, "data"));
  expect(await file.read()).toBeNull();

  await file.write(["http://127.0.0.1:1"]);
  await file.write(["http://127.0.0.1:22711", "http://127.0.0.1:22721"]);

  expect(await readFile(file.path, "utf8")).toBe(
    '{"PeerURLs":["http://127.0.0.1:22711","http://127.0.0.1:22721"]}',
  );
  expect((await stat(file.path)).mode & 0o777).toBe(0o600);
  expect((await stat(join(dir, "data", "proxy"))).mode & 0o777).toBe(0o700);
  expect(await readdir(join(dir, "data", "proxy"))).toStrictEqual(["cluster"]);
  expect(await file.read()).toStrictEqual(["http://127.0.0.1:22711", "http://127.0.0.1:22721"]);
});

test("each version of the file survives a power loss, and is never partial", async () => {
  using disk = await PowerLossModel.start();
  const file = new ClusterFile(join(disk.path, "data"));
  await file.read();

  for (const url of ["http://127.0.0.1:1", "http://127.0.0.1:2"]) {
    await file.write([url]);
    expect(disk.durable()["data/proxy/cluster"]).toContain(url);
  }
  expect(disk.crashStates().map((state) => state["data/proxy/cluster"])).not.toContain("");
});

test.each(["", "{", '{"PeerURLs":"x"}', "[]"])(
  "rejects %j instead of treating it as a first start",
  async (text) => {
    await mkdir(join(dir, "proxy"));
    await writeFile(join(dir, "proxy", "cluster"), text);

    await expect(new ClusterFile(dir).read()).rejects.toMatchObject({ code: "E_CLUSTER_FILE" });
  },
);
