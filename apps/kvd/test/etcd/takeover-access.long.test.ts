// Compares who has access to etcd 3 and to the kvd that has taken over its data.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:http2";
import { join } from "node:path";
import process from "node:process";
import { Agent, request } from "undici";
import { describe, expect, test } from "vitest";
import { makeCertificate } from "../../../../testing/harness/certificates.ts";
import { ETCD_35, Etcd3Cluster, etcdctl } from "../../../../testing/harness/etcd3-cluster.ts";
import { TIMEOUT_FLAGS } from "../../../../testing/harness/kvctl.ts";
import { IS_PUBLISHED, type Member } from "../../../../testing/harness/member.ts";
import { ROOT_PASSWORD, type ClientFiles } from "../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";

const PATIENT = { timeoutMs: 120_000 };
const KVCTL = join(import.meta.dirname, "../../../kvctl/dist/main.js");
const AS_ROOT = `--username=root:${ROOT_PASSWORD}`;
const CLIENT = ["extendedKeyUsage=clientAuth"];
const BOTH = ["extendedKeyUsage=serverAuth,clientAuth"];

/** The CN and the extensions of each kind of certificate. */
const KINDS: Readonly<Record<string, readonly [string, readonly string[]]>> = {
  client: ["app", CLIENT],
  "client-and-server": ["app", BOTH],
  "no-usage": ["app", []],
  "two-names": ["root/CN=app", CLIENT],
  root: ["root", BOTH],
  unknown: ["probe", BOTH],
  "path-to-root": [String.raw`a\/..\/root`, CLIENT],
  "no-name": ["/O=app", CLIENT],
};

const CALLS = [
  "put /app/a 1",
  "get /other",
  "watch /other --rev=1",
  "member list",
  "endpoint health",
  `get /other --user=root:${ROOT_PASSWORD}`,
];

describe.skipIf(ETCD_35 === "")("access after a takeover", { timeout: 300_000 }, () => {
  test("each kind of certificate has the access that it had in etcd", async () => {
    await using cluster = await Etcd3Cluster.start(1);
    const member = cluster.members[0]!;
    const app = await cluster.addUser("app", { readwrite: ["/app/*"] });
    await cluster.etcdctl("put /app/a 1");
    await cluster.etcdctl("compact 2");
    await cluster.etcdctl("auth enable");
    const kinds = issueKinds(cluster);
    const readsOverHttp = async (files: ClientFiles): Promise<boolean[]> => {
      const paths = [
        "/v2/keys/app/a",
        "/v2/auth/users",
        "/kv/raw/app/a",
        "/kv/list/app",
        "/ui/api/names/app",
      ];
      const responses = [
        ...paths.flatMap((path) =>
          [false, true].map((allowH2) => send(member, files, `GET ${path}`, { allowH2 })),
        ),
        send(member, files, "POST /v3/kv/range", { json: { key: btoa("/app/a") } }),
      ];
      return (await Promise.all(responses)).map(({ status }) => status === 200);
    };
    const access = () =>
      byKind(kinds, async (files) => ({
        grpc: await Promise.all(CALLS.map((line) => outcomeOf(member, files, line))),
        emptyToken: await statusWithEmptyToken(member, files),
        http: await readsOverHttp(files),
      }));
    const before = await access();
    expect(before["two-names"]?.grpc.slice(0, 2)).toEqual(["ok", "permission denied"]);
    expect(before["root"]?.emptyToken).toBe("16");

    await restart(cluster, "--http-engine=node"); // which serves no gRPC
    expect(await readsOverHttp(cluster.root)).not.toContain(true);
    await restart(cluster);

    expect(await access()).toEqual(before);
    for (const path of ["/v2/keys/app/a", "/v2/auth/users", "/kv/backup"])
      expect((await send(member, cluster.root, `GET ${path}`)).text).toContain("--client-cert-user");
    await kvctl(cluster, AS_ROOT, "role", "add", "guest");
    await kvctl(cluster, AS_ROOT, "role", "grant", "guest", "--read", "--path=/other");
    expect(await outcomeOf(member, kinds["unknown"]!, "get /other")).toBe("permission denied");
    expect(await outcomeOf(member, kinds["no-name"]!, "get /other")).toBe("ok");
    await restart(cluster, "--client-cert-user");
    expect(await readsOverHttp(cluster.root)).not.toContain(false);
    expect(await readsOverHttp(kinds["root"]!)).not.toContain(true);
    expect(await outcomeOf(member, kinds["root"]!, "get /other")).toBe("ok");
    await restart(cluster, "--client-cert-user=false");
    expect(await outcomeOf(member, app, "get /app/a")).toBe("user name is empty");
  });

  test("certificates log in to /v2 if they did in etcd", async () => {
    await using cluster = await Etcd3Cluster.start(1, { flagsOf: () => ["--enable-v2=true"] });
    const member = cluster.members[0]!;
    await cluster.etcdctl("user delete root");
    const permissions = { kv: { read: ["/app"], write: ["/app"] } };
    const setUp: readonly (readonly [string, object?])[] = [
      ["keys/app"],
      ["auth/roles/guest", { role: "guest" }],
      ["auth/roles/app", { role: "app", permissions }],
      ...["root", "app"].map(
        (user) => [`auth/users/${user}`, { user, password: "pw", roles: [user] }] as const,
      ),
      ["auth/enable"],
    ];
    for (const [path, json] of setUp)
      await until(path, () => cluster.send("PUT", `${member.clientUrl}/v2/${path}`, json), PATIENT);
    const kinds = issueKinds(cluster);
    // etcd 3.5 resolves the first CN as a path, and closes the connection if there is none.
    for (const kind of ["path-to-root", "no-name"]) delete kinds[kind];
    const access = () =>
      byKind(kinds, async (files) => {
        const paths = ["/v2/keys/app", "/v2/auth/users", "/kv/raw/app"];
        const responses = await Promise.all(paths.map((path) => send(member, files, `GET ${path}`)));
        return responses.map(({ status }) => status === 200);
      });
    const before = await access();
    expect(before["client-and-server"]).toEqual([true, false, false]);

    await restart(cluster);

    expect(await access()).toEqual(before);
  });

  test("guests get nothing when kvctl turns authentication off and on", async () => {
    await using cluster = await Etcd3Cluster.start(1);
    await cluster.etcdctl("auth enable");
    await restart(cluster);

    await kvctl(cluster, AS_ROOT, "auth", "disable");
    const { log } = await kvctl(cluster, "auth", "enable");

    expect(log).toBe("");
    expect((await send(cluster.members[0]!, cluster.root, "GET /v2/keys/")).status).toBe(401);
    expect((await kvctl(cluster, AS_ROOT, "role", "get", "guest")).output).toBe(
      "Role: guest\nKV Read:\nKV Write:\n",
    );
  });

  test("a member that would not require certificates neither joins nor starts from a restore", async () => {
    await using cluster = await Etcd3Cluster.start(1);
    const first = cluster.members[0]!;
    const [ofEtcd, ofKv, backup] = ["etcd.db", "kv.db", "kv.backup"].map((name) => join(cluster.dir, name));
    await cluster.etcdctl(`snapshot save ${ofEtcd}`);
    await restart(cluster);
    await cluster.etcdctl(`snapshot save ${ofKv}`);
    await kvctl(cluster, "backup", "--to", backup!);
    const expectRejected = async (member: Member, missing: string, ...more: string[]): Promise<void> => {
      const flags = cluster.flagsOf(member).map((flag) => (flag === missing ? `${flag}=false` : flag));
      expect(await member.spawn([...flags, ...more]).exit()).toMatchObject({ code: 1 });
      expect(member.process.log).toContain(`code=takeover-mtls-required missing=${missing}`);
    };

    const added = await cluster.newMember();
    await cluster.etcdctl(`member add ${added.name} --learner --peer-urls=${added.peerUrl}`);
    const existing = "--initial-cluster-state=existing";
    await expectRejected(added, "--peer-client-cert-auth", existing);
    expect(added.process.log).not.toContain("starting member");
    await added.spawn([...cluster.flagsOf(added), existing]).logged(IS_PUBLISHED, PATIENT);
    await cluster.stop();
    await expectRejected(added, "--client-cert-auth");
    await cluster.members.pop()?.[Symbol.asyncDispose]();

    for (const file of [ofEtcd!, ofKv!, backup!]) {
      await first.moveDataAside();
      await kvctl(cluster, "restore", file, "--data-dir", first.dataDir);
      await expectRejected(first, "--client-cert-auth");
    }
    await cluster.restore(ofKv!);
    await expectRejected(first, "--client-cert-auth");
    await cluster.startKvd();
  });
});

function issueKinds({ dir, root }: Etcd3Cluster): Record<string, ClientFiles> {
  const ca = { cert: root.ca, key: join(dir, "ca.key") };
  return Object.fromEntries(
    Object.entries(KINDS).map(([kind, [subject, extensions]]) => [
      kind,
      {
        ca: root.ca,
        ...makeCertificate(dir, `kind-${kind}`, { ca, host: "127.0.0.1", subject, extensions }),
      },
    ]),
  );
}

async function byKind<T>(
  kinds: Record<string, ClientFiles>,
  run: (files: ClientFiles) => Promise<T>,
): Promise<Record<string, T>> {
  const results: Record<string, T> = {};
  for (const [kind, files] of Object.entries(kinds)) results[kind] = await run(files);
  return results;
}

async function restart(cluster: Etcd3Cluster, ...flags: readonly string[]): Promise<void> {
  await cluster.stop();
  await cluster.spawnKvd(cluster.members[0]!, ...flags).logged(IS_PUBLISHED, PATIENT);
}

/** Returns `ok`, or the error of etcdctl. A watch that is permitted exits because its revision is compacted. */
function outcomeOf({ clientUrl }: Member, files: ClientFiles, line: string): Promise<string> {
  return etcdctl(clientUrl, files, ...line.split(" ")).then(
    () => "ok",
    (error: unknown) => /etcdserver: ([\w ]+)/.exec(String(error))?.[1] ?? String(error),
  );
}

/** Returns the gRPC status of a read of the key `a`, as Go's client 3.4 sends it while it logs in again. */
async function statusWithEmptyToken({ clientUrl }: Member, files: ClientFiles): Promise<unknown> {
  const [ca, cert, key] = [files.ca, files.cert, files.key].map((file) => readFileSync(file));
  const session = connect(clientUrl, { ca, cert, key });
  try {
    const stream = session.request({
      ":method": "POST",
      ":path": "/etcdserverpb.KV/Range",
      "content-type": "application/grpc",
      token: "",
    });
    let status: unknown;
    for (const event of ["response", "trailers"])
      stream.on(event, (fields) => (status = fields["grpc-status"]));
    await once(stream.end("\0\0\0\0\u0003\n\u0001a").resume(), "close");
    return status;
  } finally {
    session.destroy();
  }
}

async function send(
  { clientUrl }: Member,
  files: ClientFiles,
  line: string,
  { json, allowH2 = false }: { readonly json?: object; readonly allowH2?: boolean } = {},
): Promise<{ status: number; text: string }> {
  const [ca, cert, key] = [files.ca, files.cert, files.key].map((file) => readFileSync(file));
  const dispatcher = new Agent({ allowH2, connect: { ca, cert, key } });
  const [method = "", path = ""] = line.split(" ");
  try {
    const body = json === undefined ? null : JSON.stringify(json);
    const response = await request(clientUrl + path, { method, body, dispatcher });
    return { status: response.statusCode, text: await response.body.text() };
  } finally {
    await dispatcher.destroy();
  }
}

async function kvctl({ root, endpoints }: Etcd3Cluster, ...args: readonly string[]): Promise<ServerProcess> {
  const flags = [
    `--endpoints=${endpoints[0]}`,
    `--ca-file=${root.ca}`,
    `--cert-file=${root.cert}`,
    `--key-file=${root.key}`,
  ];
  const child = new ServerProcess([...flags, ...TIMEOUT_FLAGS, ...args], {
    command: [process.execPath, KVCTL],
  });
  expect(await child.exit(), child.log).toMatchObject({ code: 0 });
  return child;
}
