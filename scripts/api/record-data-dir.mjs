// Records a small data directory written by a release of kvd, with the responses that the release served from it.
// packages/server/src/start/released-directories.test.ts opens each recording.
//
//   record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS [0|1|restored]
//
// Level 1 adds transactions, leases and quotas, and a backup file of the final state. `restored` starts from that
// backup, with the kvctl of the same build, and adds leases that users own and keys that are not UTF-8.

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../testing/support/free-port.mjs";
import { memberFlags } from "../../testing/support/member-flags.mjs";

const SNAPSHOT_COUNT = 40;
const CENTURY_SECONDS = 100 * 365 * 86_400;
const ROOT_LOGIN = `Basic ${btoa("root:rootpw")}`;
const READS = [
  "/v2/keys/?recursive=true&sorted=true",
  "/v2/keys/snapshot/_hidden",
  "/v2/keys/tail/_hidden",
  "/v2/auth/enable",
  "/v2/auth/users",
  "/v2/auth/roles",
  "/v2/members",
];

const FOLDERS = { 0: "", 1: "level-1", restored: "restored" };

const [release, kvd, kind = "0"] = process.argv.slice(2);
if (kvd === undefined || !Object.hasOwn(FOLDERS, kind))
  throw new Error("usage: record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS [0|1|restored]");
const target = join(import.meta.dirname, "../../packages/server/fixtures", release, FOLDERS[kind]);
mkdirSync(target, { recursive: true });
const dataDir = mkdtempSync(join(tmpdir(), "kv-release-"));
const clientUrl = `http://127.0.0.1:${await freePort()}`;
const peerUrl = `http://127.0.0.1:${await freePort()}`;
const flags = memberFlags({ name: "lone", dataDir, clientUrl, peerUrl });
flags.push(`--snapshot-count=${SNAPSHOT_COUNT}`);
if (kind === "1") flags.push("--feature-level=1");
if (kind === "restored") {
  const restore = ["restore", join(target, "../level-1/kv.backup"), `--data-dir=${dataDir}`, "--name=lone"];
  const kvctl = join(kvd, "../../../kvctl/dist/main.js");
  execFileSync(process.execPath, [kvctl, ...restore, `--initial-cluster=lone=${peerUrl}`]);
}
const child = spawn(process.execPath, [kvd, ...flags], { stdio: ["ignore", "inherit", "pipe"] });
const exited = once(child, "exit");
let output = "";
child.stderr.on("data", (chunk) => (output += chunk));
const responses = {};
const level1Reads = kind === "0" ? [] : ["/kv/leases", "/kv/quotas"];
try {
  await logged("published");
  if (kind === "1") {
    // Raising the level takes a snapshot, which has no data yet.
    await logged("saved snapshot");
    output = "";
  }
  if (kind !== "restored") await put("/v2/auth/users/root", { user: "root", password: "rootpw" });
  const write = kind === "restored" ? writeAsUser : writeData;
  await write("snapshot");
  for (let i = 0; !output.includes("start to snapshot"); i++) await put("/v2/keys/counter", `value=${i}`);
  await logged("saved snapshot");
  await write("tail");
  if (kind !== "restored") await put("/v2/auth/enable", "");
  for (const path of [...READS, ...level1Reads]) responses[path] = await (await send("GET", path)).json();
  if (kind === "1")
    writeFileSync(join(target, "kv.backup"), await (await send("GET", "/kv/backup?record=false")).bytes());
} finally {
  // SIGKILL leaves the entries after the snapshot in the WAL only.
  child.kill("SIGKILL");
  await exited;
}
execFileSync("tar", ["-czf", join(target, "data.tar.gz"), "-C", dataDir, "member"]);
writeFileSync(join(target, "responses.json"), `${JSON.stringify(responses, null, 2)}\n`);
rmSync(dataDir, { recursive: true });

// Writes one of each kind of key under /NAME, and a user NAME who may read them.
async function writeData(name) {
  const keys = `/v2/keys/${name}`;
  await put(`${keys}/nested/file`, `value=${encodeURIComponent('é "quoted" 🙂')}`);
  await put(`${keys}/_hidden`, "value=hidden");
  await put(`${keys}/empty`, "dir=true");
  await put(`${keys}/ttl-file`, `value=v&ttl=${CENTURY_SECONDS}`);
  await put(`${keys}/ttl-dir`, `dir=true&ttl=${CENTURY_SECONDS}`);
  await send("POST", `${keys}/queue`, "value=first");
  await put(`${keys}/deleted`, "value=v");
  await send("DELETE", `${keys}/deleted`);
  await put(`/v2/auth/roles/${name}`, {
    role: name,
    permissions: { kv: { read: [`/${name}/*`], write: [] } },
  });
  await put(`/v2/auth/users/${name}`, { user: name, password: `${name}pw`, roles: [name] });
  if (kind === "0") return;
  await writeTransactions(name);
  await writeQuotas(name);
}

// Writes a quota of each kind, and one that is removed again.
async function writeQuotas(name) {
  await put(`/kv/quotas/bytes/${name}`, { limit: 1_000_000 });
  await put(`/kv/quotas/leases/${name}`, { limit: 10 });
  await put(`/kv/quotas/bytes/${name}/removed`, { limit: 1 });
  await send("DELETE", `/kv/quotas/bytes/${name}/removed`);
}

// Writes a renewed and a revoked lease, and a committed and a rejected transaction.
async function writeTransactions(name) {
  const [kept, revoked] = [await grantLease(), await grantLease()];
  const set = (key, fields) => ({ op: "set", key: `/${name}/txn/${key}`, value: key, ...fields });
  const checks = [{ key: `/${name}/txn/plain`, exists: false }];
  await put(`/v2/keys/${name}/txn/deleted`, "value=v");
  const writes = [
    set("plain"),
    set("ttl", { ttl: CENTURY_SECONDS / 2 }),
    set("leased", { lease: kept }),
    set("revoked", { lease: revoked }),
    { op: "delete", key: `/${name}/txn/deleted` },
  ];
  await send("POST", "/kv/txn", { checks, writes });
  await send("POST", "/kv/txn", { checks, writes: [set("rejected")] }, { acceptedStatus: 412 });
  await send("POST", `/kv/leases/${kept}/renew`, {});
  await send("DELETE", `/kv/leases/${revoked}`);
  level1Reads.push(`/kv/leases/${kept}`);
}

// Writes a lease that the user NAME owns, and attaches a key whose name and value are not UTF-8.
async function writeAsUser(name) {
  await put(`/v2/auth/roles/${name}`, { role: name, grant: { kv: { write: [`/${name}/*`] } } });
  const lease = await grantLease(`Basic ${btoa(`${name}:${name}pw`)}`);
  await put(`/kv/raw/${name}/binary/%FF?lease=${lease}`, Buffer.from([0xff, 0x00, 0xc3]));
  level1Reads.push(`/kv/leases/${lease}`);
}

async function grantLease(login) {
  return (await (await send("POST", "/kv/leases", { ttl: 86_400 }, { login })).json()).id;
}

function put(path, body) {
  return send("PUT", path, body);
}

async function send(method, path, body, { acceptedStatus, login = ROOT_LOGIN } = {}) {
  const isJson = typeof body === "object" && !Buffer.isBuffer(body);
  const type = isJson ? "application/json" : "application/x-www-form-urlencoded";
  const request = { method, headers: { authorization: login, "content-type": type } };
  const response = await fetch(clientUrl + path, { ...request, body: isJson ? JSON.stringify(body) : body });
  if (!response.ok && response.status !== acceptedStatus)
    throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  return response;
}

async function logged(text) {
  while (!output.includes(text)) {
    if (child.exitCode !== null) throw new Error(`kvd exited:\n${output}`);
    await sleep(20);
  }
}
