// Records a small data directory written by a release of kvd, with the responses that the release served from it.
// packages/server/src/start/released-directories.test.ts opens each recording.
//
//   record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS

import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../support/free-port.mjs";
import { memberFlags } from "../support/member-flags.mjs";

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

const [release, kvd] = process.argv.slice(2);
if (kvd === undefined) throw new Error("usage: record-data-dir.mjs NAME PATH_TO_KVD_MAIN_JS");
const target = join(import.meta.dirname, "../../packages/server/fixtures", release);
const dataDir = mkdtempSync(join(tmpdir(), "kv-release-"));
const clientUrl = `http://127.0.0.1:${await freePort()}`;
const peerUrl = `http://127.0.0.1:${await freePort()}`;
const flags = memberFlags({ name: "lone", dataDir, clientUrl, peerUrl });
flags.push(`--snapshot-count=${SNAPSHOT_COUNT}`);
const child = spawn(process.execPath, [kvd, ...flags], { stdio: ["ignore", "inherit", "pipe"] });
const exited = once(child, "exit");
let output = "";
child.stderr.on("data", (chunk) => (output += chunk));
const responses = {};
try {
  await logged("published");
  await put("/v2/auth/users/root", { user: "root", password: "rootpw" });
  await writeData("snapshot");
  for (let i = 0; !output.includes("start to snapshot"); i++) await put("/v2/keys/counter", `value=${i}`);
  await logged("saved snapshot");
  await writeData("tail");
  await put("/v2/auth/enable", "");
  for (const path of READS) responses[path] = await (await send("GET", path)).json();
} finally {
  // SIGKILL leaves the entries after the snapshot in the WAL only.
  child.kill("SIGKILL");
  await exited;
}
mkdirSync(target, { recursive: true });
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
}

function put(path, body) {
  return send("PUT", path, body);
}

async function send(method, path, body) {
  const isJson = typeof body === "object";
  const type = isJson ? "application/json" : "application/x-www-form-urlencoded";
  const request = { method, headers: { authorization: ROOT_LOGIN, "content-type": type } };
  const response = await fetch(clientUrl + path, { ...request, body: isJson ? JSON.stringify(body) : body });
  if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${await response.text()}`);
  return response;
}

async function logged(text) {
  while (!output.includes(text)) {
    if (child.exitCode !== null) throw new Error(`kvd exited:\n${output}`);
    await sleep(20);
  }
}
