// Records the data directories in packages/server/fixtures/etcd-3, which etcd 3, etcdutl and kvd 1.3.0 write.
//
//   unshare --net node record-etcd-dirs.mjs FOLDER_OF_ETCD_3.5 PATH_TO_ETCD_3.4 PATH_TO_KVD_1.3.0_MAIN_JS
//
// The network namespace lets three members have the addresses of the simulator. The only change to the files is that the
// preallocated zeros of each WAL are shortened.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { pauseBeforeRename } from "../../testing/support/pause-before-rename.mjs";

const [etcdFolder, etcd34, kvdMain] = process.argv.slice(2);
if (kvdMain === undefined) throw new Error("usage: see the top of record-etcd-dirs.mjs");
const TARGET = join(import.meta.dirname, "../../packages/server/fixtures/etcd-3");
const WAL_BYTES = 16_384;
const ETCD = [join(etcdFolder, "etcd"), "--enable-v2=true"];
const KVD = [process.execPath, kvdMain, "--replace-etcd3"];
const ONE = ["a"];
const THREE = ["a", "b", "c"];
const READY = /published|ready to serve/;
const temporary = mkdtempSync(join(tmpdir(), "kv-etcd-dirs-"));

const urlOf = (name, port) => `http://10.0.0.${THREE.indexOf(name) + 1}:${port}`;
const etcdctl = (line) =>
  execFileSync(join(etcdFolder, "etcdctl"), ["--endpoints", urlOf("a", 2379), ...line.split(" ")], {
    encoding: "utf8",
  });

function identity(recording, names, name) {
  const cluster = names.map((one) => `${one}=${urlOf(one, 2380)}`).join();
  const urls = [`--initial-cluster=${cluster}`, `--initial-advertise-peer-urls=${urlOf(name, 2380)}`];
  return [`--data-dir=${join(temporary, recording, name)}`, `--name=${name}`, ...urls];
}

/** Runs members until each has logged `until`, and then `use`. */
async function run(
  recording,
  names,
  commandOf,
  use = async () => {},
  { until = READY, signal = "SIGTERM" } = {},
) {
  const children = names.map((name) => {
    const [command, ...args] = commandOf(name);
    const [client, peer] = [urlOf(name, 2379), urlOf(name, 2380)];
    const urls = [
      `--listen-client-urls=${client}`,
      `--advertise-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
    ];
    return spawn(command, [...args, ...identity(recording, names, name), ...urls]);
  });
  const exits = children.map((child) => once(child, "close"));
  const logged = (child) =>
    new Promise((resolve) => void child.stderr.on("data", (text) => until.test(text) && resolve()));
  await Promise.all(children.map(logged));
  await use();
  for (const child of children) child.kill(signal);
  await Promise.all(exits);
}

function interrupt(recording, origin, names, patterns) {
  copy(origin, recording);
  const commandOf = (name) => KVD.toSpliced(1, 0, pauseBeforeRename(patterns[names.indexOf(name)]));
  return run(recording, names, commandOf, undefined, { until: /paused|took over/, signal: "SIGKILL" });
}

function copy(origin, recording) {
  cpSync(join(temporary, origin), join(temporary, recording), { recursive: true });
}

function restore(recording, snapshot, names, ...flags) {
  for (const name of names ?? ONE) {
    const member = identity(recording, names ?? ONE, name).slice(0, names === null ? 1 : undefined);
    const args = ["snapshot", "restore", join(temporary, snapshot), ...member, ...flags];
    execFileSync(join(etcdFolder, "etcdutl"), args, { stdio: "ignore" });
  }
}

async function putV2(key, value) {
  const response = await fetch(`${urlOf("a", 2379)}/v2/keys${key}?value=${value}`, { method: "PUT" });
  if (!response.ok) throw new Error(await response.text());
}

/** Sends one of each command that the simulator's model of etcd has. */
async function useEtcd() {
  for (const line of ["put /key 1", "put /key 7", "put /deleted 3", "del /deleted"]) etcdctl(line);
  await putV2("/v2-key", 5);
  const body = JSON.stringify({ ID: 6, TTL: 3_600 });
  await fetch(`${urlOf("a", 2379)}/v3/lease/grant`, { method: "POST", body });
  etcdctl("del missing");
  await sleep(1_000); // lets the followers apply
}

for (const line of ["link set lo up", ...THREE.map((_, at) => `addr add 10.0.0.${at + 1}/32 dev lo`)])
  execFileSync("ip", line.split(" "));

await run("etcd-3.4", ONE, () => [etcd34, "--enable-v2=true"], useEtcd);
await run(
  "etcd-3.5",
  ONE,
  () => ETCD,
  async () => {
    await useEtcd();
    etcdctl(`snapshot save ${join(temporary, "etcd.db")}`);
  },
);
await run("etcd-3.5-three", THREE, () => ETCD, useEtcd);
restore("etcdutl-etcd", "etcd.db", ONE);
restore("etcdutl-etcd-three", "etcd.db", THREE);

await run(
  "kv",
  ONE,
  () => KVD,
  async () => {
    await sleep(2_000); // until the feature level is set
    etcdctl(`put /a 1 --lease ${etcdctl("lease grant 600").split(" ")[1]}`);
    await putV2("/_hidden", 2);
    await sleep(10_000); // uses up a part of the lease
    etcdctl(`snapshot save ${join(temporary, "kv.db")}`);
  },
);
restore("etcdutl-kv", "kv.db", ONE);
restore("etcdutl-kv-three", "kv.db", THREE);
restore("etcdutl-kv-other-token", "kv.db", THREE, "--initial-cluster-token=other");
restore("etcdutl-kv-default", "kv.db", null);
restore("etcdutl-kv-wal-dir", "kv.db", ONE, `--wal-dir=${join(temporary, "etcdutl-kv-wal-dir/wal")}`);
copy("etcdutl-kv", "etcd-on-kv-snapshot");
await run("etcd-on-kv-snapshot", ONE, () => ETCD);
copy("etcdutl-kv", "changed");
await run(
  "changed",
  ONE,
  () => ETCD,
  () => {
    for (const line of ["put /a 2", `snapshot save ${join(temporary, "changed.db")}`]) etcdctl(line);
  },
);
restore("etcdutl-kv-changed", "changed.db", ONE);
copy("kv", "etcd-on-kv-wal");
await run("etcd-on-kv-wal", ONE, () => ETCD, undefined, { until: /fatal|panic/ });

const [FENCE, COMMIT, MOVE, NEVER] = [/7f+-0+\.wal$/, /\.committed$/, /snap\/db$/, /^$/];
await interrupt("1.3.0-staged", "etcd-3.5-three", THREE, [FENCE, FENCE, FENCE]);
await interrupt("1.3.0-fenced", "etcd-3.5-three", THREE, [COMMIT, COMMIT, COMMIT]);
await interrupt("1.3.0-committed", "etcd-3.5-three", THREE, [NEVER, COMMIT, MOVE]);
await interrupt("1.3.0-converting", "etcdutl-kv", ONE, [/\.snap$/]);
await interrupt("1.3.0-converting-three", "etcdutl-kv-three", THREE, [/\.snap$/, /\.snap$/, /\.snap$/]);

mkdirSync(TARGET, { recursive: true });
for (const recording of globSync("{etcd,1.3.0}*/", { cwd: temporary }).filter(
  (name) => !name.endsWith(".db"),
)) {
  const cwd = join(temporary, recording);
  for (const file of globSync("**/{*.wal,[0-9].tmp}", { cwd })) {
    const bytes = readFileSync(join(cwd, file));
    if (bytes.length > WAL_BYTES && bytes.subarray(WAL_BYTES / 2).every((byte) => byte === 0))
      truncateSync(join(cwd, file), WAL_BYTES);
  }
  const archive = join(TARGET, `${recording}.tar.gz`);
  execFileSync(
    "tar",
    [
      "--format=ustar",
      "--owner=0",
      "--group=0",
      "--numeric-owner",
      "-czf",
      archive,
      ...globSync("*", { cwd }),
    ],
    { cwd },
  );
}
rmSync(temporary, { recursive: true });
