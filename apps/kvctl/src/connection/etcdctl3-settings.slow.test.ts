// Runs kvctl with TLS settings under both sets of names, against servers that record what reaches them.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { RequestListener, Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import type { TLSSocket } from "node:tls";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { temporaryDirectory } from "../../test/support/data.ts";
import { kvctl } from "../../test/support/run-program.ts";

const directory = temporaryDirectory();
const file = (name: string): string => join(directory.path, name);
const [ca, cert, key, otherCa] = ["a/ca.crt", "a/admin.crt", "a/admin.key", "b/ca.crt"].map(file) as [
  string,
  string,
  string,
  string,
];
const OWN = { ETCDCTL_CA_FILE: ca, ETCDCTL_CERT_FILE: cert, ETCDCTL_KEY_FILE: key };
const V3 = { ETCDCTL_CACERT: ca, ETCDCTL_CERT: cert, ETCDCTL_KEY: key };

/** The scheme and the login of each request for a key or a user. */
let seen: string[] = [];
let isAuthEnabled = true;
const servers: Server[] = [];
let [plain, secure] = ["", ""];

/** Serves guests and `root:secret`. Only root may read /private. */
const respond: RequestListener = (request, response) => {
  const login = atob(request.headers.authorization?.slice("Basic ".length) ?? "");
  if (/keys|users/.test(request.url!))
    seen.push(`${(request.socket as TLSSocket).encrypted ? "https" : "http"} ${login}`.trim());
  else if (login !== "" && !(request.socket as TLSSocket).encrypted) seen.push(`http ${login}`);
  const isDenied = login !== "root:secret" && (login !== "" || request.url!.includes("private"));
  const node = { key: "/a", value: "1", createdIndex: 1, modifiedIndex: 1 };
  const denial = { errorCode: 110, message: "denied", cause: login, index: 0 };
  response.writeHead(isDenied ? 401 : 200, { "content-type": "application/json" });
  response.end(JSON.stringify(isDenied ? denial : { action: "get", node, enabled: isAuthEnabled }));
};

async function listen(server: Server): Promise<string> {
  servers.push(server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

beforeAll(async () => {
  for (const name of "ab") await kvctl(["cluster", "init", "--dir", file(name), "m=127.0.0.1"]);
  const [memberCert, memberKey, clientCa] = ["m/member.crt", "m/member.key", "client-ca.crt"].map((name) =>
    readFileSync(file(`a/${name}`)),
  );
  plain = await listen(createServer(respond));
  secure = await listen(
    createTlsServer({ cert: memberCert, key: memberKey, ca: clientCa, requestCert: true }, respond),
  );
});
beforeEach(() => void ([seen, isAuthEnabled] = [[], true]));
afterAll(() => {
  for (const server of servers) server.close();
  directory[Symbol.dispose]();
});

const run = (endpoint: string, environment: Record<string, string>, ...argv: string[]) =>
  kvctl(["--no-sync", "--endpoints", endpoint, ...argv], environment);

test.each([
  ["its own names", { ...OWN, ETCDCTL_USERNAME: "root:secret" }, []],
  ["etcdctl's variables", { ...V3, ETCDCTL_USER: "root", ETCDCTL_PASSWORD: "secret" }, []],
  ["etcdctl's flags", {}, ["--cacert", ca, "--cert", cert, "--key", key, "--user", "root:secret"]],
  ["its own files and etcdctl's user", { ...OWN, ETCDCTL_USER: "root:secret" }, []],
  [
    "its own variables first",
    { ...OWN, ETCDCTL_USERNAME: "root:secret", ETCDCTL_CACERT: otherCa, ETCDCTL_USER: "a:b" },
    [],
  ],
  [
    "its own certificate and key first",
    {
      ...OWN,
      ETCDCTL_USERNAME: "root:secret",
      ETCDCTL_CERT: file("b/admin.crt"),
      ETCDCTL_KEY: file("b/admin.key"),
    },
    [],
  ],
  ["a flag before a variable", { ...OWN, ETCDCTL_USERNAME: "a:b" }, ["--user", "root:secret"]],
])("with %s, kvctl logs in over TLS", async (_, environment, flags) => {
  const result = await run(secure, environment, ...flags, "get", "/private");

  expect([result, seen]).toEqual([{ exitCode: 0, stdout: "1\n", stderr: "" }, ["https root:secret"]]);
});

test("etcdctl's TLS settings imply https without a password too", async () => {
  await run(secure, V3, "get", "/a");
  await run(secure, OWN, "--cacert", ca, "get", "/a");

  expect(seen).toEqual(["https", "https"]);
});

test("kvctl's own flag wins, with a warning", async () => {
  const { stderr } = await run(secure, OWN, "-u", "root:secret", "--user", "a:b", "get", "/a");

  expect([stderr, seen]).toEqual([
    "Warning:  --user is ignored, because --username is set\n",
    ["https root:secret"],
  ]);
});

test.each([
  [OWN, ["-u", "root:secret", "get", "/a"]],
  [V3, ["-u", "root:secret", "get", "/a"]],
  [{}, ["--cacert", ca, "get", "/a"]],
  [OWN, ["user", "add", "app:secret"]],
  [V3, ["user", "passwd", "app"]],
  [{ ...OWN, ETCDCTL_PASSWORD: "secret" }, ["auth", "init"]],
])("with TLS settings, no password reaches a server without TLS: %#", async (environment, argv) => {
  const { exitCode } = await run(plain, environment, ...argv);

  expect([exitCode > 0, seen]).toEqual([true, []]);
});

test("an explicit http:// is obeyed, and kvctl's own TLS settings alone imply nothing", async () => {
  await run(`http://${plain}`, { ...V3, ETCDCTL_USER: "root:secret" }, "get", "/a");
  await run(plain, OWN, "get", "/a");

  expect(seen).toEqual(["http root:secret", "http"]);
});

test.each([
  ["a server without TLS", () => plain, { ...V3, ETCDCTL_USER: "root:secret" }, ["http"]],
  ["kvctl's files and a server without TLS", () => plain, { ...OWN, ETCDCTL_USER: "root:secret" }, ["http"]],
  [
    "a demand for TLS",
    () => plain,
    { ETCDCTL_INSECURE_TRANSPORT: "false", ETCDCTL_USER: "root:secret" },
    ["http"],
  ],
  [
    "unverified TLS",
    () => plain,
    { ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true", ETCDCTL_USER: "root:secret" },
    ["http"],
  ],
  ["a missing file", () => `http://${plain}`, { ETCDCTL_CACERT: file("missing") }, ["http"]],
  ["a certificate without a key", () => `http://${plain}`, { ETCDCTL_CERT: cert }, ["http"]],
  ["a user without a password", () => plain, { ETCDCTL_USER: "root" }, ["http"]],
  ["a denied user", () => `https://${secure}`, { ...OWN, ETCDCTL_USER: "a:b" }, ["https a:b", "https"]],
])(
  "a command that works without etcdctl's variables survives %s",
  async (_, endpoint, environment, requests) => {
    const { stdout, stderr } = await run(endpoint(), environment, "get", "/a");

    expect([stdout, seen]).toEqual(["1\n", requests]);
    expect(stderr).toMatch(/^Warning: .*ETCDCTL_USER.*\n$/);
  },
);

test("a user without a password is not needed if authentication is disabled", async () => {
  isAuthEnabled = false;

  expect(await run(plain, { ETCDCTL_USER: "root" }, "get", "/a")).toMatchObject({ exitCode: 0, stderr: "" });
});

test.each([
  ["a flag", OWN, ["--user", "a:b", "get", "/a"], ["https a:b"]],
  ["both names of a certificate", { ...OWN, ...V3, ETCDCTL_USER: "a:b" }, ["get", "/a"], ["https a:b"]],
  ["a certificate from the variables", { ...V3, ETCDCTL_USER: "a:b" }, ["get", "/a"], ["https a:b"]],
  [
    "a key that guests may not read",
    { ...OWN, ETCDCTL_USER: "a:b" },
    ["get", "/private"],
    ["https a:b", "https"],
  ],
])("the user's denial stands with %s", async (_, environment, argv, requests) => {
  const { stderr } = await run(secure, environment, ...argv);

  expect([stderr, seen]).toEqual([expect.stringContaining("denied (a:b)"), requests]);
});

test("a user without a password does not fall back to etcdctl's certificate", async () => {
  const { exitCode, stderr } = await run(secure, { ...V3, ETCDCTL_USER: "app" }, "get", "/a");

  expect([exitCode, stderr, seen]).toEqual([1, expect.stringContaining("set ETCDCTL_PASSWORD"), []]);
});

test("a server that the variables' CA did not sign is rejected", async () => {
  const { exitCode } = await run(secure, { ...V3, ETCDCTL_CACERT: otherCa }, "get", "/a");

  expect([exitCode > 0, seen]).toEqual([true, []]);
});

test("admin.env has both names for each file", () => {
  const text = readFileSync(file("a/admin.env"), "utf8");

  for (const [name, path] of Object.entries({ ...OWN, ...V3 }))
    expect(text).toContain(`export ${name}=${path}\n`);
});
