// Runs kvctl with TLS settings under both sets of names, against servers that record what reaches them.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { RequestListener, Server } from "node:http";
import { createServer as createTlsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { setDefaultCACertificates } from "node:tls";
import type { TLSSocket } from "node:tls";
import * as fc from "fast-check";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { sampled } from "../../../../testing/support/sampled.mjs";
import { temporaryDirectory } from "../../test/support/data.ts";
import { kvctl } from "../../test/support/run-program.ts";
import { readPassword } from "../io/stdin.ts";
import { isTerminal } from "../io/terminal.ts";
import { withConnections } from "../migration/connections.ts";
import { moveToV3 } from "../migration/to-v3.ts";
import { HttpTransport } from "./http-transport.ts";

vi.mock("@kv/shared/system-ca");
// The handlers would outlive their command.
vi.mock(import("../process/signals.ts"), async (original) => ({
  ...(await original()),
  trapSignals: vi.fn<() => void>(),
}));
vi.mock("../migration/to-v3.ts");
vi.mock("../io/stdin.ts", { spy: true });
vi.mock("../io/terminal.ts", { spy: true });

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
/** The user as whom the server ran each of those requests. */
let actors: string[] = [];
let isAuthEnabled = true;
/** The client URL that the member advertises, if it is not the one that was queried. */
let advertised: string | null = null;
/** Receives the requests for the default endpoints. */
let local = "";
/** How many more connections are refused, as if the server had not started yet. */
let refusedConnections = 0;
const servers: Server[] = [];
/** `secure` requires a client certificate, and `lenient` accepts one. */
let [plain, secure, lenient] = ["", "", ""];
const send = Reflect.get(HttpTransport.prototype, "send");

/** Serves guests, `root:secret`, `web:pw` and the certificate's user. Only root may read /private, and no user /closed or leases. */
const respond: RequestListener = (request, response) => {
  const login = atob(request.headers.authorization?.slice("Basic ".length) ?? "");
  const socket = request.socket as TLSSocket;
  const isData = /keys|users|closed|leases/.test(request.url!);
  if (isData || (login !== "" && !socket.encrypted))
    seen.push(`${socket.encrypted ? "https" : "http"} ${login}`.trim());
  const isDenied =
    /closed|leases/.test(request.url!) ||
    (isAuthEnabled &&
      login !== "root:secret" &&
      (!["", "web:pw"].includes(login) || request.url!.includes("private")));
  if (isData && !isDenied)
    actors.push(login.split(":")[0] || (socket.encrypted && socket.authorized ? "certificate" : "guest"));
  const members = [
    {
      id: "1",
      name: "m",
      peerURLs: [],
      clientURLs: [advertised ?? `${socket.encrypted ? "https" : "http"}://${request.headers.host}`],
    },
  ];
  const node = { key: "/a", value: "1", createdIndex: 1, modifiedIndex: 1 };
  const denial = { errorCode: 110, message: "denied", cause: login, index: 0 };
  response.writeHead(isDenied ? 401 : 200, { "content-type": "application/json" });
  response.end(JSON.stringify(isDenied ? denial : { action: "get", node, members, enabled: isAuthEnabled }));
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
  const tls = { cert: memberCert, key: memberKey, ca: clientCa, requestCert: true };
  secure = await listen(createTlsServer(tls, respond));
  lenient = await listen(createTlsServer({ ...tls, rejectUnauthorized: false }, respond));
  setDefaultCACertificates([readFileSync(ca, "utf8")]);
});
beforeEach(() => {
  [seen, actors, isAuthEnabled, refusedConnections] = [[], [], true, 0];
  const spy = vi.spyOn(HttpTransport.prototype, "send").mockImplementation(function (
    this: HttpTransport,
    request,
  ) {
    if (refusedConnections-- > 0)
      return Promise.reject(Object.assign(new Error("refused"), { syscall: "connect" }));
    return send.call(this, {
      ...request,
      endpoint: request.endpoint.replace(/127\.0\.0\.1:(?:2379|4001)$/, local),
    });
  });
  return () => spy.mockRestore();
});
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
  ["a flag before a variable", { ...OWN, ETCDCTL_USERNAME: "a:b" }, ["--user", "root:secret"]],
])("with %s, kvctl logs in over TLS", async (_, environment, flags) => {
  const result = await run(secure, environment, ...flags, "get", "/private");

  expect([result, seen]).toEqual([{ exitCode: 0, stdout: "1\n", stderr: "" }, ["https root:secret"]]);
});

type Source = readonly [flags: readonly string[], environment: Record<string, string>];

const CERTIFICATES: Record<string, Source> = {
  "no TLS setting": [[], {}],
  "ETCDCTL_CA_FILE alone": [[], { ETCDCTL_CA_FILE: ca }],
  "ETCDCTL_CACERT alone": [[], { ETCDCTL_CACERT: ca }],
  "--cert-file": [["--cert-file", cert, "--key-file", key], {}],
  "--cert": [["--cert", cert, "--key", key], {}],
  ETCDCTL_CERT_FILE: [[], OWN],
  ETCDCTL_CERT: [[], V3],
  "admin.env": [[], { ...OWN, ...V3 }],
  "--cert-file and a foreign CA": [["--cert-file", cert, "--key-file", key], { ETCDCTL_CACERT: otherCa }],
};
const USERS: Record<string, Source> = {
  "--username": [["--username", "web:pw"], {}],
  "--user": [["--user", "web:pw"], {}],
  ETCDCTL_USERNAME: [[], { ETCDCTL_USERNAME: "web:pw" }],
  ETCDCTL_USER: [[], { ETCDCTL_USER: "web:pw" }],
  ETCDCTL_PASSWORD: [[], { ETCDCTL_USER: "web", ETCDCTL_PASSWORD: "pw" }],
  "a wrong password": [[], { ETCDCTL_USER: "web:wrong" }],
  "no password": [[], { ETCDCTL_USER: "web" }],
};
const ENDPOINTS: Record<string, (address: string, scheme: string) => Source> = {
  "the defaults": () => [[], {}],
  "--endpoints": (address) => [["--endpoints", address], {}],
  ETCDCTL_PEERS: (address) => [[], { ETCDCTL_PEERS: address }],
  "a URL": (address, scheme) => [[], { ETCDCTL_ENDPOINTS: `${scheme}://${address}` }],
};

describe.each(Object.keys(CERTIFICATES))("with %s", (certificate) => {
  test.each(Object.keys(USERS))("and %s, kvctl acts as that user or fails", async (user) => {
    const hasTls = certificate !== "no TLS setting";
    // The foreign CA matters only with TLS.
    const isValid = (scheme: string): boolean =>
      !user.endsWith(" password") && !(certificate.includes("foreign") && scheme === "https");
    for (const [endpoint, sourceOf] of Object.entries(ENDPOINTS))
      for (const scheme of ["http", "https"]) {
        [seen, actors, local] = [[], [], scheme === "http" ? plain : lenient];
        const sources = [CERTIFICATES[certificate]!, USERS[user]!, sourceOf(local, scheme)];

        const { exitCode } = await kvctl(
          [...sources.flatMap(([flags]) => flags), "get", "/a"],
          Object.assign({}, ...sources.map(([, environment]) => environment)),
        );

        const fits = endpoint === "a URL" || hasTls === (scheme === "https");
        const expected = fits && isValid(scheme) ? ["web"] : [];
        const row = `${endpoint}, ${scheme}`;
        expect([actors, exitCode === 0], row).toEqual([expected, expected.length > 0]);
        expect(fits ? [] : seen.filter((request) => request.startsWith("http ")), row).toEqual([]);
      }
  });
});

test("a named user never acts as the certificate's user, whatever the prompt, the outage and the other settings", async () => {
  onTestFinished(() => [isTerminal, readPassword].forEach((spy) => vi.mocked(spy).mockReset()));
  const situation = fc.record({
    certificates: fc.subarray(Object.keys(CERTIFICATES), { minLength: 1, maxLength: 2 }),
    user: fc.constantFrom(...Object.keys(USERS)),
    /** What is typed at the password prompt, or null if stdin is not a terminal. */
    typed: fc.constantFrom(null, "pw", "wrong", ""),
    endpoint: fc.constantFrom(...Object.keys(ENDPOINTS)),
    refusedCount: fc.nat(3),
    hasAuth: fc.boolean(),
  });
  const property = fc.property(
    situation,
    async ({ certificates, user, typed, endpoint, refusedCount, hasAuth }) => {
      [actors, local, refusedConnections, isAuthEnabled] = [[], lenient, refusedCount, hasAuth];
      vi.mocked(isTerminal).mockImplementation((fd) => fd === 0 && typed !== null);
      vi.mocked(readPassword).mockResolvedValue(typed ?? "");
      const sources = [
        ...certificates.map((name) => CERTIFICATES[name]!),
        USERS[user]!,
        ENDPOINTS[endpoint]!(local, "https"),
      ];

      await kvctl(
        [...sources.flatMap(([flags]) => flags), "get", "/a"],
        Object.assign({}, ...sources.map(([, environment]) => environment)),
      );

      expect(actors).not.toContain("certificate");
    },
  );

  // Few random cases reach the prompt with a certificate, so every run includes one for each source.
  const prompted = {
    user: "no password",
    typed: "wrong",
    endpoint: "a URL",
    refusedCount: 0,
    hasAuth: true,
  } as const;
  await fc.assert(property, {
    numRuns: Object.keys(CERTIFICATES).length + sampled(100),
    examples: Object.keys(CERTIFICATES).map((name) => [{ ...prompted, certificates: [name] }]),
  });
});

test.each([
  [[], { ETCDCTL_CERT: file("b/admin.crt") }, "ETCDCTL_CERT is ignored, because ETCDCTL_CERT_FILE"],
  [["--cert", cert], { ETCDCTL_CERT_FILE: "other" }, "ETCDCTL_CERT_FILE is ignored, because --cert"],
  [["--cert-file", cert], { ETCDCTL_CERT: "other" }, "ETCDCTL_CERT is ignored, because --cert-file"],
  [["--cert", cert.replace("/a/", "/a/./")], V3, null],
])("kvctl names the certificate that it uses if they differ: %#", async (flags, environment, warning) => {
  const { stderr } = await run(`https://${secure}`, { ...OWN, ...environment }, ...flags, "get", "/a");

  expect([stderr, actors]).toEqual([
    warning === null ? "" : `Warning:  ${warning} is set; using ${cert}\n`,
    ["certificate"],
  ]);
});

describe.each(
  [
    ["exec", "--wait", "1m", "/closed", "--", "true"],
    ["lock", "--wait", "1m", "/closed", "--", "true"],
    ["--no-sync", "lock", "/closed", "--", "true"],
    ["--no-sync", "watch", "--resume", "/closed"],
    ["pull", "--watch", "/closed", "--to", file("pulled")],
    ["--no-sync", "pull", "--watch", "/closed", "--to", file("pulled")],
    ["register", "/closed", "up"],
  ].map((argv) => ({ argv, name: argv.slice(0, 3).join(" ") })),
)("$name", ({ argv }) => {
  test("it does not matter when the server starts", async () => {
    const outcomes: object[] = [];
    for (const count of [0, 1, 3]) {
      [seen, refusedConnections] = [[], count];
      const { exitCode } = await kvctl(["--endpoints", lenient, ...argv], { ...V3, ETCDCTL_USER: "web:pw" });
      outcomes.push({ exitCode, request: seen[0] });
    }

    expect(outcomes).toEqual(outcomes.map(() => ({ ...outcomes[0], request: "https web:pw" })));
  });
});

test.each([0, 1])(
  "register exits if it cannot verify the server after %i refused connections",
  async (count) => {
    refusedConnections = count;

    const { exitCode } = await kvctl([
      "--endpoints",
      `https://${secure}`,
      "--ca-file",
      otherCa,
      "register",
      "/a",
      "up",
    ]);

    expect([exitCode, seen]).toEqual([4, []]);
  },
);

test("a waiting command exits if the variables' CA did not sign the server", async () => {
  const { exitCode, stderr } = await run(
    secure,
    { ...V3, ETCDCTL_CACERT: otherCa },
    "exec",
    "--wait=1m",
    "/a",
    "--",
    "true",
  );

  expect([exitCode, stderr]).toEqual([4, expect.stringContaining("certificate")]);
});

test("auth init does not replace a named user who has a certificate with root", async () => {
  const { stderr } = await run(
    secure,
    { ...OWN, ETCDCTL_USER: "web", ETCDCTL_PASSWORD: "secret" },
    "auth",
    "init",
  );

  expect([stderr, seen]).toEqual([
    "auth init runs as root; unset --username, ETCDCTL_USERNAME and ETCDCTL_USER\n",
    [],
  ]);
});

test.each([
  ["the same cluster", () => [`https://${secure}`, undefined]],
  ["another cluster", () => [`http://${plain}`, `https://${secure}`]],
])("a migration to %s does not write as the certificate's user", async (_, endpointsOf) => {
  const [endpoints, from] = endpointsOf();
  vi.mocked(moveToV3).mockImplementationOnce((call) =>
    withConnections(call, async ({ client, guest }) => {
      for (const { keys } of [client, guest]) await keys.set("/a", "1");
    }),
  );

  await run(
    endpoints!,
    { ...V3, ETCDCTL_USER: "web:pw" },
    "gateway",
    "to-v3",
    ...(from === undefined ? [] : ["--from", from]),
  );

  expect(actors).toEqual(["web", "web"]);
});

test("TLS settings imply https without a password too", async () => {
  await run(secure, V3, "get", "/a");
  await run(secure, OWN, "get", "/a");

  expect(seen).toEqual(["https", "https"]);
});

test.each([
  [OWN, ["-u", "root:secret", "get", "/a"]],
  [V3, ["-u", "root:secret", "get", "/a"]],
  [{}, ["--cacert", ca, "get", "/a"]],
  [OWN, ["set", "/a", "secret"]],
  [V3, ["set", "/a", "secret"]],
  [{ ETCDCTL_INSECURE_TRANSPORT: "false" }, ["set", "/a", "secret"]],
  [{ ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" }, ["set", "/a", "secret"]],
  [OWN, ["user", "add", "app:secret"]],
  [V3, ["user", "passwd", "app"]],
  [{ ...OWN, ETCDCTL_PASSWORD: "secret" }, ["auth", "init"]],
])("with TLS settings, nothing reaches a server without TLS: %#", async (environment, argv) => {
  const { exitCode } = await run(plain, environment, ...argv);

  expect([exitCode > 0, seen]).toEqual([true, []]);
});

test("a health check sends no password to an advertised http URL", async () => {
  advertised = `http://${plain}`;
  onTestFinished(() => void (advertised = null));

  const { stdout } = await run(secure, V3, "-u", "root:secret", "cluster-health");

  expect([stdout, seen]).toEqual([expect.stringContaining(advertised), []]);
});

test("an explicit http:// is obeyed", async () => {
  await run(`http://${plain}`, { ...V3, ETCDCTL_USER: "root:secret" }, "get", "/a");

  expect(seen).toEqual(["http root:secret"]);
});

test.each([
  ["a missing file", { ETCDCTL_CACERT: file("missing") }, []],
  ["a certificate without a key", { ETCDCTL_CERT: cert }, []],
  ["a user without a password", { ETCDCTL_USER: "root" }, []],
  ["a denied user", { ETCDCTL_USER: "a:b" }, ["http a:b"]],
])("%s in etcdctl's variables fails a command that a guest may run", async (_, environment, requests) => {
  const { exitCode } = await run(`http://${plain}`, environment, "get", "/a");

  expect([exitCode > 0, seen]).toEqual([true, requests]);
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
