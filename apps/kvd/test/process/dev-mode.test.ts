// Tests the processes and files of `kvd --dev`.

import { readFileSync } from "node:fs";
import { mkdtemp, readdir, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterEach, beforeEach, expect, test } from "vitest";
import { freePorts, nextHost } from "../../../../testing/harness/addresses.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

let dir: string;
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-dev-test-"));
});
afterEach(() => rm(dir, { recursive: true, force: true }));

function spawnDev(urls: readonly string[]): ServerProcess {
  const env = { TMPDIR: dir, ETCD_WAL_DIR: join(dir, "real-wal") };
  return new ServerProcess([`--dev=${urls.length}`, `--listen-client-urls=${urls.join(",")}`], { env });
}

async function freeUrls(count: number): Promise<readonly string[]> {
  const host = nextHost();
  return (await freePorts(host, count)).map((port) => `http://${host}:${port}`);
}

const printed = (dev: ServerProcess, pattern: RegExp) =>
  until(String(pattern), () => pattern.exec(dev.output));
const pidsOf = (dev: ServerProcess) => [...dev.output.matchAll(/PID (\d+)/g)].map(([, pid]) => Number(pid));

/** An orphan stays a zombie until init reaps it, and a zombie has no command line. */
function isRunning(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`).length > 0;
  } catch {
    return false;
  }
}

test(
  "three members fail over and keep their keys, and SIGINT leaves nothing behind",
  { timeout: 180_000 },
  async () => {
    await using dev = spawnDev(await freeUrls(3));
    const [, name, url, pid] = await printed(dev, /^ {2}(\w) {2}(\S+) {2}PID (\d+) {2}leader$/m);
    expect(await (await fetch(`${url}/kv/features`)).json()).toMatchObject({ level: 4 });
    await fetch(`${url}/v2/keys/color`, { method: "PUT", body: new URLSearchParams({ value: "green" }) });

    process.kill(Number(pid), "SIGKILL");

    await printed(dev, new RegExp(`${name} was killed by SIGKILL[^]*(?!${name})\\w is the leader`));
    await printed(dev, new RegExp(`${name} restarted[^]*${name} is healthy`));
    expect(await (await fetch(`${url}/v2/keys/color`)).json()).toMatchObject({ node: { value: "green" } });

    expect(await dev.kill("SIGINT")).toStrictEqual({ code: 0, signal: null });
    expect(pidsOf(dev).filter(isRunning)).toStrictEqual([]);
    expect(await readdir(dir)).toStrictEqual([]);
  },
);

test("the member exits and deletes its data if the supervisor is killed", { timeout: 120_000 }, async () => {
  await using dev = spawnDev(await freeUrls(1));
  await printed(dev, /Ignored: +ETCD_WAL_DIR/);
  expect(pidsOf(dev).filter(isRunning)).toHaveLength(1);

  await dev.kill("SIGKILL");

  await until("the member's exit", () => (pidsOf(dev).some(isRunning) ? null : true));
  expect(await readdir(dir)).toStrictEqual([]);
});

test("reports why a member cannot start", async () => {
  await using dev = spawnDev(["http://127.0.0.1:99999"]);

  expect(await dev.exit()).toStrictEqual({ code: 1, signal: null });
  expect(dev.log).toContain("invalid port");
  expect(await readdir(dir)).toStrictEqual([]);
});
