// Records a small data directory written by a release of kvd, with the responses that the release served from it.
// packages/server/src/start/released-directories.slow.test.ts opens each recording.
//
//   record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS [0|1|restored|2|restored-2|3|restored-3|from-etcd|4]
//
// Level 1 adds transactions, leases and quotas, and a backup file of the final state. `restored` starts from that
// backup, with the kvctl of the same build, and adds leases that users own and keys that are not UTF-8.
// Level 2 adds v3 keys, leases, tokens and key ranges to level 1, and a snapshot in etcd's format. `restored-2` starts
// from its backup, with --replace-etcd3.
// Level 3 adds raw binary values and a long change log to level 2. `restored-3` starts from its backup, and `from-etcd`
// from a database of etcd 3.5.
// Level 4 adds a write ID to each write of level 3, and records the responses that their repeats must get.

import { execFileSync, spawn } from "node:child_process";
import { hash } from "node:crypto";
import { once } from "node:events";
import { appendFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import { unpackRecording } from "../../testing/support/etcd3-recordings.mjs";
import { freePort } from "../../testing/support/free-port.mjs";
import { memberFlags } from "../../testing/support/member-flags.mjs";

const SNAPSHOT_COUNT = 100;
/** Exceeds the 1,000 events that a snapshot has below level 3. */
const LONG_LOG_EVENTS = 1_100;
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

const KINDS = {
  0: { folder: "", level: 0 },
  1: { folder: "level-1", level: 1 },
  2: { folder: "level-2", level: 2 },
  3: { folder: "level-3", level: 3 },
  4: { folder: "level-4", level: 4 },
  restored: { folder: "restored", level: 1, isRestored: true },
  "restored-2": { folder: "restored-2", level: 2, isRestored: true },
  "restored-3": { folder: "restored-3", level: 3, isRestored: true },
  "from-etcd": { folder: "from-etcd", level: 3, isFromEtcd: true },
};

const [release, kvd, kind = "0"] = process.argv.slice(2);
if (kvd === undefined || !Object.hasOwn(KINDS, kind))
  throw new Error(`usage: record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS [${Object.keys(KINDS).join("|")}]`);
const { folder, level, isRestored = false, isFromEtcd = false } = KINDS[kind];
const isNew = !isRestored && !isFromEtcd;
const isRaised = isNew && level > 0;
const hasV3 = level >= 2;
const target = join(import.meta.dirname, "../../packages/server/fixtures", release, folder);
mkdirSync(target, { recursive: true });
const dataDir = mkdtempSync(join(tmpdir(), "kv-release-"));
const clientUrl = `http://127.0.0.1:${await freePort()}`;
const peerUrl = `http://127.0.0.1:${await freePort()}`;
const flags = memberFlags({ name: "lone", dataDir, clientUrl, peerUrl });
flags.push(`--snapshot-count=${SNAPSHOT_COUNT}`);
// A new cluster would start at the highest level.
if (isNew) flags.push("--initial-feature-level=0", `--feature-level=${level}`);
if (hasV3 && !isRaised) flags.push("--replace-etcd3");
if (isRestored) restore(join(target, `../level-${level}/kv.backup`));
if (isFromEtcd) {
  const unpacked = mkdtempSync(join(tmpdir(), "kv-release-"));
  const database = join(unpackRecording("etcd-3.5", unpacked)[0], "member/snap/db");
  // A snapshot of etcd is its database, followed by this checksum.
  appendFileSync(database, hash("sha256", readFileSync(database), "buffer"));
  restore(database);
  rmSync(unpacked, { recursive: true });
}
const child = spawn(process.execPath, [kvd, ...flags], { stdio: ["ignore", "inherit", "pipe"] });
const exited = once(child, "exit");
let output = "";
child.stderr.on("data", (chunk) => (output += chunk));
const responses = {};
const sentWrites = [];
const v3 = { tokens: {}, calls: [] };
const level1Reads = level === 0 ? [] : ["/kv/leases", "/kv/quotas"];
try {
  await logged("published");
  if (isRaised) {
    // Raising the level takes a snapshot, which has no data yet.
    await logged("saved snapshot");
    output = "";
  }
  if (!isRestored) await put("/v2/auth/users/root", { user: "root", password: "rootpw" });
  await write("snapshot");
  if (level >= 3) for (let i = 0; i < LONG_LOG_EVENTS; i++) await put("/v2/keys/counter", `value=${i}`);
  // A snapshot that has started already may lack some of those writes.
  output = "";
  for (let i = 0; !output.includes("start to snapshot"); i++) await put("/v2/keys/counter", `value=${i}`);
  output = output.slice(output.indexOf("start to snapshot"));
  await logged("saved snapshot");
  output = "";
  await write("tail");
  if (!isRestored && level < 2) await put("/v2/auth/enable", "");
  if (hasV3) await readV3();
  for (const path of [...READS, ...level1Reads]) responses[path] = await (await send("GET", path)).json();
  if (isRaised)
    writeFileSync(join(target, "kv.backup"), await (await send("GET", "/kv/backup?record=false")).bytes());
  if (isRaised && hasV3) writeFileSync(join(target, "etcd.db.gz"), gzipSync(await etcdSnapshot()));
  if (output.includes("start to snapshot"))
    throw new Error("the tail is not only in the WAL; raise SNAPSHOT_COUNT");
} finally {
  // SIGKILL leaves the entries after the snapshot in the WAL only.
  child.kill("SIGKILL");
  await exited;
}
execFileSync("tar", ["-czf", join(target, "data.tar.gz"), "-C", dataDir, "member"]);
writeFileSync(join(target, "responses.json"), `${JSON.stringify(responses, null, 2)}\n`);
if (hasV3) writeFileSync(join(target, "v3.json"), `${JSON.stringify(v3, null, 2)}\n`);
if (level === 4) writeFileSync(join(target, "writes.json"), `${JSON.stringify(sentWrites, null, 2)}\n`);
rmSync(dataDir, { recursive: true });

function restore(file) {
  const member = [`--data-dir=${dataDir}`, "--name=lone", `--initial-cluster=lone=${peerUrl}`];
  const kvctl = join(kvd, "../../../kvctl/dist/main.js");
  execFileSync(process.execPath, [kvctl, "restore", file, ...member]);
}

async function write(name) {
  await (isRestored ? writeAsUser(name) : writeData(name));
  if (hasV3) await writeV3(name);
}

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
  if (level === 0) return;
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

// Writes v3 keys of each kind as root, with a lease that is kept and one that is revoked. The first login creates the
// key that signs tokens, so that key is in the snapshot.
async function writeV3(name) {
  if (!isRestored && name === "snapshot") await put("/v2/auth/enable", "");
  v3.tokens[name] = (await callV3("auth/authenticate", { name, password: `${name}pw` }, "")).token;
  v3.tokens.root ??= (await callV3("auth/authenticate", { name: "root", password: "rootpw" }, "")).token;
  const prefix = `${name}/${isRestored ? "v3-restored" : "v3"}`;
  const kept = (await callV3("lease/grant", { TTL: 86_400 })).ID;
  const revoked = (await callV3("lease/grant", { TTL: 86_400 })).ID;
  await callV3("kv/put", putOf(`/${prefix}/parent`, kept));
  await callV3("kv/put", putOf(`/${prefix}/rewritten`));
  await callV3("kv/put", putOf(`/${prefix}/deleted/key`));
  await callV3("kv/put", putOf(`/${prefix}/revoked/key`, revoked));
  const keys = ["parent/child", "rewritten", "\xff\x00", "_escaped", "slash/"].map(
    (key) => `/${prefix}/${key}`,
  );
  const puts = [...keys, `${prefix}/relative`].map((key) => ({ request_put: putOf(key) }));
  const deleted = { key: btoa(`/${prefix}/deleted/`), range_end: btoa(`/${prefix}/deleted0`) };
  const compare = [{ key: btoa(`/${prefix}/rewritten`), target: "VERSION", version: 1 }];
  const txn = { compare, success: [{ request_txn: { success: puts } }, { request_delete_range: deleted }] };
  await callV3("kv/txn", txn);
  await callV3("kv/txn", { ...txn, failure: [{ request_put: putOf(`${prefix}/failure`) }] });
  await put(`/v2/keys/${prefix}/rewritten`, "value=v2");
  await callV3("lease/revoke", { ID: revoked });
  v3.calls.push({ path: "lease/timetolive", request: { ID: kept, keys: true } });
  await writeV3Account(prefix);
  if (level >= 3) await writeRawValues(btoa(`/${prefix}/raw`));
}

// Overwrites a key with binary values that are long enough to be stored as bytes, and records a past read of each.
async function writeRawValues(key) {
  for (const last of "abc") {
    const { header } = await callV3("kv/put", { key, value: btoa(`${'\xff\x00"'.repeat(64)}${last}`) });
    v3.calls.push({ path: "kv/range", request: { key, revision: header.revision } });
  }
}

// Writes a role with a key range that no pattern can express, and a user without a password.
async function writeV3Account(name) {
  const perm = { permType: "READWRITE", key: btoa(`${name}/a`), range_end: btoa(`${name}/m\xff`) };
  await callV3("auth/role/add", { name });
  await callV3("auth/role/grant", { name, perm });
  await callV3("auth/user/add", { name, options: { no_password: true } });
  await callV3("auth/user/grant", { user: name, role: name });
  v3.calls.push(
    { path: "auth/role/get", request: { role: name } },
    { path: "auth/user/get", request: { name } },
  );
}

async function etcdSnapshot() {
  const response = await send("POST", "/v3/maintenance/snapshot", {}, { login: v3.tokens.root });
  const lines = (await response.text()).trim().split("\n");
  return Buffer.concat(lines.map((line) => Buffer.from(JSON.parse(line).result.blob, "base64")));
}

function putOf(key, lease) {
  return { key: btoa(key), value: btoa(`\xff\x00${key}`), lease };
}

// Records all v3 keys and the leases, without the header and the TTL, which change.
async function readV3() {
  v3.calls.push({ path: "kv/range", request: { key: btoa("\0"), range_end: btoa("\0") } });
  for (const call of v3.calls)
    call.response = { ...(await callV3(call.path, call.request)), header: undefined, TTL: undefined };
}

async function callV3(path, request, login = v3.tokens.root) {
  return (await send("POST", `/v3/${path}`, request, { login })).json();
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
  const hasId = level === 4 && method !== "GET" && !/^\/v3\/|\/(counter|renew)$/.test(path);
  if (hasId) request.headers["x-kv-write-id"] = `write-${sentWrites.length}`;
  request.body = isJson ? JSON.stringify(body) : body;
  const response = await fetch(clientUrl + path, request);
  if (hasId)
    sentWrites.push({ path, ...request, status: response.status, response: await response.clone().text() });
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
