import { createServer } from "node:http";
import type { Server } from "node:http";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterEach, expect, test } from "vitest";
import { kvctl, temporaryDirectory } from "../../test/support/data.ts";
import { v3KeysOf } from "./import-v3.ts";

interface SeenRequest {
  readonly path: string;
  readonly token: string | null;
  readonly body: Readonly<Record<string, unknown>>;
}

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) {
    server.closeAllConnections();
    server.close();
  }
});

/**
 * Starts a fake etcd 3.4 JSON gateway. It fails the puts that `isRejected` selects by number with
 * `rejection`; a string simulates a proxy's error page.
 */
async function gateway(
  rejection: object | string | null = null,
  isRejected: (put: number) => boolean = () => true,
): Promise<{ readonly url: string; readonly requests: SeenRequest[] }> {
  const requests: SeenRequest[] = [];
  const server = createServer((incoming, response) => {
    const chunks: Buffer[] = [];
    incoming.on("data", (chunk: Buffer) => chunks.push(chunk));
    incoming.on("end", () => {
      const path = incoming.url ?? "";
      const body = JSON.parse(Buffer.concat(chunks).toString());
      requests.push({ path, token: incoming.headers.authorization ?? null, body });
      const puts = requests.filter((one) => one.path === "/v3/kv/put").length;
      const rejected = path === "/v3/kv/put" && isRejected(puts) ? rejection : null;
      if (rejected !== null) response.statusCode = typeof rejected === "string" ? 502 : 400;
      const reply = {
        "/v3/lease/grant": { ID: "77", TTL: "60" },
        "/v3/auth/authenticate": { token: "t.1" },
      }[path];
      response.end(
        typeof rejected === "string" ? rejected : JSON.stringify(reply ?? rejected ?? { header: {} }),
      );
    });
  }).listen(0, "127.0.0.1");
  servers.push(server);
  await once(server, "listening");
  const address = server.address();
  if (address === null || typeof address === "string")
    throw new Error("the server does not listen on a port");
  return { url: `http://127.0.0.1:${address.port}`, requests };
}

function base64(text: string): string {
  return Buffer.from(text).toString("base64");
}

async function importInto(url: string, lines: readonly object[], ...words: readonly string[]) {
  using directory = temporaryDirectory();
  const file = join(directory.path, "lines");
  writeFileSync(file, lines.map((line) => JSON.stringify(line)).join("\n"));
  const flags = words.filter((word) => word.startsWith("-u"));
  const rest = words.filter((word) => !word.startsWith("-u"));
  return await kvctl("--endpoints", url, ...flags, "import", "--v3", "--file", file, ...rest);
}

test("maps each key to its path, with the shortest TTL among its ancestors", () => {
  const entries = [
    { key: "", value: null, ttl: null },
    { key: "/d", value: null, ttl: 50 },
    { key: "/d/e", value: null, ttl: null },
    { key: "/d/e/long", value: "1", ttl: 90 },
    { key: "/d/e/short", value: "2", ttl: 10 },
    { key: "/x", value: "3", ttl: null },
  ];

  expect(v3KeysOf(entries, "/to")).toEqual([
    { key: "/to/d/e/long", value: "1", ttl: 50 },
    { key: "/to/d/e/short", value: "2", ttl: 10 },
    { key: "/to/x", value: "3", ttl: null },
  ]);
});

test("sends keys, values and leases as the given user", async () => {
  const { url, requests } = await gateway();
  const lines = [
    { key: "", dir: true },
    { key: "/ключ", value: "ä", ttl: 60 },
    { key: "/b", value: "" },
  ];

  const result = await importInto(url, lines, "-u=root:secret", "-c", "1");

  expect(result).toEqual({
    exitCode: 0,
    stdout: "",
    stderr: "imported 2 of 2 keys; 1 directory skipped (v3 has no directories)\n",
  });
  expect(requests).toEqual([
    { path: "/v3/auth/authenticate", token: null, body: { name: "root", password: "secret" } },
    { path: "/v3/lease/grant", token: "t.1", body: { TTL: 60 } },
    { path: "/v3/kv/put", token: "t.1", body: { key: base64("/ключ"), value: base64("ä"), lease: "77" } },
    { path: "/v3/kv/put", token: "t.1", body: { key: base64("/b"), value: "" } },
  ]);
});

test("keeps non-UTF-8 key names from `export --data-dir` distinct", async () => {
  const { url, requests } = await gateway();
  const names = ["/M\xfcller", "/M\xf6ller"].map((name) => Buffer.from(name, "latin1"));
  const lines = [
    { key: "/M\udcfcller", value: "1" },
    { key: "/M\udcf6ller", value: "2" },
  ];

  await importInto(url, lines, "-c", "1");

  expect(requests.map(({ body }) => body["key"])).toEqual(names.map((name) => name.toString("base64")));
});

test("keeps a KEY without a leading slash, and warns", async () => {
  const { url, requests } = await gateway();
  const lines = [{ key: "/a", value: "1" }];

  const bare = await importInto(url, lines, "config");
  const usual = await importInto(url, lines, "/config");

  expect(requests.map(({ body }) => body["key"])).toEqual([base64("config/a"), base64("/config/a")]);
  expect(bare.stderr).toMatch(/^Warning: {2}the keys begin with config, not with \/config: /);
  expect(usual.stderr).toBe("imported 1 of 1 keys\n");
});

test("fails over to the next endpoint", async () => {
  const away = await gateway();
  servers.pop()?.close();
  const unavailable = await gateway({ error: "etcdserver: no leader", code: 14 });
  const good = await gateway();
  const lines = [{ key: "/a", value: "1" }];

  const all = await importInto(`${away.url},${unavailable.url},${good.url}`, lines);
  const none = await importInto(`${away.url},${unavailable.url}`, lines);

  expect(all.exitCode).toBe(0);
  expect(good.requests).toHaveLength(1);
  expect(none.exitCode).toBe(4);
  expect(none.stderr).toMatch(
    /^imported 0 of 1 keys\nError: .*ECONNREFUSED.*; .*: etcdserver: no leader \(\/a\)\n$/,
  );
});

test.each([
  ["without a leader", { error: "etcdserver: no leader", code: 14 }],
  ["in which a member stops", { error: "grpc: the client connection is closing", code: 1 }],
  ["in which etcd 3.4 times out", { error: "context deadline exceeded", code: 2 }],
  ["without a member behind a proxy", "<html>502 Bad Gateway</html>"],
])("retries after a brief period %s", async (_what, rejection) => {
  const { url, requests } = await gateway(rejection, (put) => put === 2);
  const lines = [
    { key: "/a", value: "1" },
    { key: "/b", value: "2" },
  ];

  const { exitCode, stderr } = await importInto(url, lines, "-c", "1");

  expect([exitCode, stderr]).toEqual([0, "imported 2 of 2 keys\n"]);
  expect(requests).toHaveLength(3);
});

test("authenticates again if a restarted member rejects the token", async () => {
  const rejection = { error: "etcdserver: invalid auth token", code: 16 };
  const { url, requests } = await gateway(rejection, (put) => put === 2);
  const lines = [
    { key: "/a", value: "1" },
    { key: "/b", value: "2" },
  ];

  const { exitCode, stderr } = await importInto(url, lines, "-u=root:secret", "-c", "1");

  expect([exitCode, stderr]).toEqual([0, "imported 2 of 2 keys\n"]);
  const [login, put] = ["/v3/auth/authenticate null", "/v3/kv/put t.1"];
  expect(requests.map(({ path, token }) => `${path} ${token}`)).toEqual([login, put, put, login, put]);
});

test("reports server errors verbatim and rejects invalid arguments", async () => {
  const rejecting = await gateway({ error: "etcdserver: request is too large", code: 3 });
  const lines = [{ key: "/a", value: "1" }];

  const rejected = await importInto(rejecting.url, lines);
  const single = await importInto(rejecting.url, [{ key: "", value: "1" }]);

  expect(rejected.exitCode).toBe(4);
  expect(rejected.stderr).toContain(`Error:  ${rejecting.url}: etcdserver: request is too large (/a)\n`);
  expect(single.stderr).toBe("Error:  the input is an export of a single key; specify KEY\n");
  expect((await kvctl("import", "--v3", "--snap", "x")).stderr).toBe(
    "Error:  --snap cannot be used with --v3\n",
  );
});
