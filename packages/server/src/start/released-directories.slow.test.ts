// Opens a data directory written by each release of kvd and expects the responses that the release served.
// Each has a snapshot and a WAL tail; scripts/api/record-data-dir.mjs records them.

import { createReadStream, globSync, readFileSync, writeFileSync } from "node:fs";
import { open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { nodeFileSystem } from "@kv/wal";
import { expect, test } from "vitest";
import { unpackArchive } from "../../../../testing/support/unpack-archive.mjs";
import { takeoverOf } from "../auth/accounts/takeover-record.ts";
import { clientHandler } from "../http/client-handler.ts";
import { bodyOf, fakeRequest, headerOf } from "../../test/support/http/fake-request.ts";
import { silentLogger } from "../../../http/test/support/silent-logger.ts";
import { readEtcdSnapshot } from "../maintenance/etcd-snapshot.ts";
import { restoreBackup, restoreState } from "../datadir/restore.ts";
import { memberConfig, startSingle, temporaryDirectory } from "../../test/support/server.ts";
import { findReplacementMarker } from "../datadir/markers.ts";

const FIXTURES = join(import.meta.dirname, "../../fixtures");
const RELEASES = globSync("*/responses.json", { cwd: FIXTURES }).map(dirname);
const BEFORE_LEVEL_1 = new Set(["a016240", "3b9799aa"]);
const LEVEL_1 = RELEASES.filter((name) => !BEFORE_LEVEL_1.has(name)).map((name) => `${name}/level-1`);

const WITHOUT_RESTORE = new Set([...BEFORE_LEVEL_1, "4eaf3b2b", "1.0.0"]);
const RESTORED = RELEASES.filter((name) => !WITHOUT_RESTORE.has(name)).map((name) => `${name}/restored`);

const BEFORE_LEVEL_2 = new Set([...WITHOUT_RESTORE, "1.1.0"]);
const SINCE_LEVEL_2 = RELEASES.filter((name) => !BEFORE_LEVEL_2.has(name));
const LEVEL_2 = SINCE_LEVEL_2.map((name) => `${name}/level-2`);
const RESTORED_2 = SINCE_LEVEL_2.map((name) => `${name}/restored-2`);

const SINCE_TAKEOVER = SINCE_LEVEL_2.filter((name) => name !== "1.2.0");

const SINCE_LEVEL_3 = SINCE_TAKEOVER.filter((name) => name !== "1.3.0");
const LEVEL_3 = SINCE_LEVEL_3.map((name) => `${name}/level-3`);
const RESTORED_3 = SINCE_LEVEL_3.map((name) => `${name}/restored-3`);
const FROM_ETCD = SINCE_LEVEL_3.map((name) => `${name}/from-etcd`);

const LEVEL_4 = globSync("*/level-4", { cwd: FIXTURES });

const WITH_V3 = [...LEVEL_2, ...RESTORED_2, ...LEVEL_3, ...RESTORED_3, ...FROM_ETCD, ...LEVEL_4];

test("no release's fixtures are missing", () => {
  const releases = [...BEFORE_LEVEL_2, "1.2.0", "1.3.0", "1.4.0", "1.5.0", "2.0.0"];

  expect(RELEASES).toStrictEqual(expect.arrayContaining(releases));
  expect(LEVEL_4).toContain("2.0.0/level-4");
});

test.for([...RELEASES, ...LEVEL_1, ...RESTORED, ...WITH_V3])(
  "opens a data directory of release %s with all keys, users and roles",
  async (release) => {
    await using directory = await temporaryDirectory();
    unpackArchive(join(FIXTURES, release, "data.tar.gz"), directory.path);
    const expected = parse(readFileSync(join(FIXTURES, release, "responses.json"), "utf8")) as {
      "/v2/members": { members: [{ clientURLs: string[] }] };
    };
    const advertiseClientUrls = expected["/v2/members"].members[0].clientURLs;

    // The name is that of the recorded member.
    const config = memberConfig(directory.path, { name: "lone", advertiseClientUrls });
    await using server = (await startSingle(config)).server;
    const handler = clientHandler(server, { logger: silentLogger });
    const get = async (path: string, login: string) =>
      handler(fakeRequest("GET", path, { headers: { authorization: `Basic ${btoa(login)}` } }));

    for (const [path, body] of Object.entries(expected))
      expect(parse(await bodyOf(await get(path, "root:rootpw"))), path).toStrictEqual(body);
    expect((await get("/v2/keys/snapshot/nested", "snapshot:snapshotpw")).status).toBe(200);
    expect((await get("/v2/keys/tail/nested", "tail:tailpw")).status).toBe(200);
    expect(server.featureLevel).toBe(RELEASES.includes(release) ? 0 : LEVEL_4.includes(release) ? 4 : 3);
    expect(takeoverOf(server) !== null, "a takeover record").toBe(FROM_ETCD.includes(release));
    if (WITH_V3.includes(release)) {
      const { tokens, calls } = recordedV3(release);
      for (const { path, request, response } of calls)
        expect(await callV3(handler, path, request, tokens.root), path).toStrictEqual(response);
      for (const name of ["snapshot", "tail"] as const)
        expect(
          await callV3(handler, "kv/range", { key: btoa(`/${name}/v3/parent`) }, tokens[name]),
        ).toMatchObject({ count: "1" });
    }
    if (![...RESTORED, ...RESTORED_2, ...RESTORED_3].includes(release)) return;
    // The v2 responses replace bytes that are not UTF-8.
    for (const name of ["snapshot", "tail"])
      expect(await bodyOf(await get(`/kv/list/${name}/binary`, "root:rootpw"))).toContain(
        '"valueBase64":"/wDD"',
      );
    expect(await bodyOf(await get("/kv/members", "root:rootpw"))).toMatch(/"recoveryEpoch":[1-9]/);
  },
);

test.for(LEVEL_4)("repeats the outcomes in the snapshot and the WAL of %s", async (release) => {
  await using directory = await temporaryDirectory();
  unpackArchive(join(FIXTURES, release, "data.tar.gz"), directory.path);
  await using server = (await startSingle(memberConfig(directory.path, { name: "lone" }))).server;
  const handler = clientHandler(server, { logger: silentLogger });
  const writes = JSON.parse(readFileSync(join(FIXTURES, release, "writes.json"), "utf8"));
  const { etcdIndex } = server;

  for (const { method, path, headers, body, status, response } of writes) {
    const repeat = await handler(fakeRequest(method, path, { headers, body }));

    expect([repeat.status, headerOf(repeat, "X-Kv-Write")], path).toEqual([
      status,
      `${writes.length} repeated`,
    ]);
    expect(parse((await bodyOf(repeat)) || "{}"), path).toStrictEqual(parse(response || "{}"));
  }
  expect(server.etcdIndex).toBe(etcdIndex);
});

test.for(SINCE_TAKEOVER)("recognizes the --replace-etcd3 that release %s has recorded", async (release) => {
  await using directory = await temporaryDirectory();
  unpackArchive(join(FIXTURES, release, "restored-2/data.tar.gz"), directory.path);

  expect(await findReplacementMarker(directory.path, nodeFileSystem)).not.toBeNull();
});

test.for([
  ...[...LEVEL_1, ...LEVEL_2, ...LEVEL_3, ...LEVEL_4].map((release) => ({ release, file: "kv.backup" })),
  ...SINCE_TAKEOVER.map((name) => ({ release: `${name}/level-2`, file: "etcd.db.gz" })),
  ...[...LEVEL_3, ...LEVEL_4].map((release) => ({ release, file: "etcd.db.gz" })),
])("restores $file of release $release with all keys, users and roles", async ({ release, file }) => {
  await using directory = await temporaryDirectory();
  await restore(join(FIXTURES, release, file), directory.path);
  await using server = (await startSingle(memberConfig(directory.path))).server;
  const handler = clientHandler(server, { logger: silentLogger });
  const headers = { authorization: `Basic ${btoa("root:rootpw")}` };

  // A restore replaces the members, and turns each lease into an expiration of its keys.
  const recorded = parse(readFileSync(join(FIXTURES, release, "responses.json"), "utf8")) as Record<
    string,
    object
  >;
  for (const [path, body] of Object.entries(recorded).filter(([one]) =>
    /^\/(v2\/keys|v2\/auth|kv\/quotas)/.test(one),
  ))
    expect(parse(await bodyOf(await handler(fakeRequest("GET", path, { headers })))), path).toMatchObject(
      body,
    );
  if (!WITH_V3.includes(release)) return;

  // The restored cluster has a new ID, so it needs a new token.
  const { token } = await callV3(handler, "auth/authenticate", { name: "root", password: "rootpw" }, "");
  const { path, request, response } = recordedV3(release).calls.at(-1)!;
  for (const kv of response.kvs) delete kv.lease;
  expect(await callV3(handler, path, request, token as string)).toStrictEqual(response);
});

test.for(LEVEL_2)("the recording %s has each kind of v3 data in its snapshot and its WAL", (release) => {
  const { tokens, calls } = recordedV3(release);
  const responses = readFileSync(join(FIXTURES, release, "responses.json"), "utf8");
  for (const part of ["snapshot", "tail"] as const) {
    const key = `/${part}/v3/parent`;
    const kv = calls.at(-1)!.response.kvs.find((one) => one.key === btoa(key));

    expect(kv, "a binary value").toMatchObject({ value: btoa(`\xff\0${key}`) });
    expect(responses, "a moved key").toContain(`"${key}/~value"`);
    expect(
      calls.map(({ response }) => response),
      "a v3 lease",
    ).toContainEqual(expect.objectContaining({ ID: kv?.lease, keys: [btoa(key)] }));
    expect(responses, "a user").toContain(`"user": "${part}"`);
    expect(tokens[part], "a token").toBeTypeOf("string");
  }
});

test.for(LEVEL_3)("the recording %s has raw values and a change log in its snapshot", async (release) => {
  await using directory = await temporaryDirectory();
  unpackArchive(join(FIXTURES, release, "data.tar.gz"), directory.path);
  const newest = globSync(join(directory.path, "member/snap/*.snap")).toSorted().at(-1)!;

  expect(readFileSync(newest, "latin1")).toMatch(/"kv3-raw".*"Value":#\d+,\d+:.*"ChangeLog"/s);
});

async function restore(file: string, dataDir: string) {
  if (file.endsWith(".backup")) return restoreBackup(createReadStream(file), { dataDir });
  await using directory = await temporaryDirectory();
  const unpacked = join(directory.path, "etcd.db");
  writeFileSync(unpacked, gunzipSync(readFileSync(file)));
  await using handle = await open(unpacked);
  return await restoreState(async () => readEtcdSnapshot(handle.fd), { dataDir });
}

/** Returns the tokens that a release issued, and its v3 responses. The last call reads all keys. */
function recordedV3(release: string) {
  return JSON.parse(readFileSync(join(FIXTURES, release, "v3.json"), "utf8")) as {
    tokens: Record<"root" | "snapshot" | "tail", string>;
    calls: { path: string; request: object; response: { kvs: { key: string; lease?: string }[] } }[];
  };
}

/** Returns a v3 response without its header and a lease's remaining TTL. */
async function callV3(
  handler: ReturnType<typeof clientHandler>,
  path: string,
  request: object,
  token: string,
) {
  const headers = { authorization: token, "content-type": "application/json" };
  const response = await handler(
    fakeRequest("POST", `/v3/${path}`, { headers, body: JSON.stringify(request) }),
  );
  const { header: _, TTL: __, ...fields } = JSON.parse(await bodyOf(response)) as Record<string, unknown>;
  return fields;
}

/**
 * Parses JSON without `ttl` and `remaining`, which count down, and the `used` of a quota in bytes, which each
 * version estimates. `expiration` is still compared.
 */
function parse(json: string): unknown {
  return JSON.parse(json, function (this: { kind?: unknown }, key, value: unknown) {
    const isEstimate = key === "used" && this.kind === "bytes";
    return key === "ttl" || key === "remaining" || isEstimate ? undefined : value;
  });
}
