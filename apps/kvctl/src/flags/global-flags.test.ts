import { describe, expect, test } from "vitest";
import { parseFlags } from "./flags.ts";
import { GLOBAL_FLAGS, parseGlobals } from "./global-flags.ts";

function parse(
  flags: Record<string, string>,
  environment: Record<string, string> = {},
): ReturnType<typeof parseGlobals> {
  const argv = Object.entries(flags).map(([name, value]) => `--${name}=${value}`);
  return parseGlobals(parseFlags(argv, { path: "kvctl", flags: GLOBAL_FLAGS }).flags, environment);
}

const environmentOf = (names: string[]) => Object.fromEntries(names.map((name) => [name, name]));
const locationOf = ({ discoverySrv, endpoints }: ReturnType<typeof parse>) => discoverySrv ?? endpoints[0];

describe("endpoints", () => {
  const FLAGS = ["discovery-srv", "endpoints", "endpoint", "peers"];
  const VARIABLES = ["ETCDCTL_DISCOVERY_SRV", "ETCDCTL_ENDPOINTS", "ETCDCTL_ENDPOINT", "ETCDCTL_PEERS"];

  test.each(FLAGS)("--%s beats every variable", (flag) => {
    expect(locationOf(parse({ [flag]: "h" }, environmentOf(VARIABLES)))).toBe("h");
  });

  test.each(VARIABLES)("%s beats the variables after it", (name) => {
    expect(locationOf(parse({}, environmentOf(VARIABLES.slice(VARIABLES.indexOf(name)))))).toBe(name);
  });

  test("defaults to both local ports, and ignores spaces and empty settings", () => {
    expect(parse({}, { ETCDCTL_ENDPOINTS: "" }).endpoints).toEqual(["127.0.0.1:2379", "127.0.0.1:4001"]);
    expect(parse({ endpoints: "a:1, b:2" }).endpoints).toEqual(["a:1", "b:2"]);
  });

  test("records whether the default endpoints are in use", () => {
    const named = [{}, { endpoints: "h:1" }, { "discovery-srv": "example.com" }].map((flags) => parse(flags));

    expect(named.map(({ hasDefaultEndpoints }) => hasDefaultEndpoints)).toEqual([true, false, false]);
  });
});

test.each([
  [{ endpoints: "" }, "flag --endpoints must not be empty"],
  [{ "ca-file": "" }, "flag --ca-file must not be empty"],
  [{ username: "" }, "flag --username must not be empty"],
  [{ endpoints: "a:1", peers: "b:1" }, "flag --peers contradicts --endpoints"],
  [{ username: "a:secret", user: "b:secret" }, "flag --user contradicts --username\n"],
])("rejects %j", (flags, message) => {
  expect(() => parse(flags)).toThrow(message);
});

test("applies the defaults", () => {
  expect(parse({})).toMatchObject({
    sync: true,
    output: "simple",
    debug: false,
    discoverySrv: null,
    certFile: null,
    username: null,
    timeoutMs: 1_000,
    totalTimeoutMs: 5_000,
  });
});

test("uses longer timeouts for recursive reads unless the flags are set", () => {
  const usual = parse({});
  const set = parse({ timeout: "2s", "total-timeout": "0" });

  expect(usual.listing.timeoutMs).toBeGreaterThan(60_000);
  expect(usual.listing.totalTimeoutMs).toBeGreaterThan(60_000);
  expect(set.listing).toEqual({ timeoutMs: 2_000, totalTimeoutMs: 0 });
});

test("prefers TLS flags to environment variables", () => {
  const environment = { ETCDCTL_CERT_FILE: "e.crt", ETCDCTL_KEY_FILE: "e.key", ETCDCTL_CA_FILE: "e.ca" };

  expect(parse({ "cert-file": "f.crt" }, environment)).toMatchObject({
    certFile: "f.crt",
    keyFile: "e.key",
    caFile: "e.ca",
  });
});

test.each([
  [
    { output: "yaml" },
    "Error:  unsupported output format 'yaml' (allowed: simple, extended, json, table)\nSee kvctl --help.",
  ],
  [
    { timeout: "abc" },
    'Error:  flag --timeout must be a duration such as 30, 300ms or 1m30s, got "abc"\nSee kvctl --help.',
  ],
])("rejects %j as a usage error", (flags, message) => {
  expect(() => parse(flags)).toThrow(expect.objectContaining({ code: "E_USAGE", message }));
});

test.each([
  [{ username: "ann" }, {}, { username: "ann", password: null, passwordFile: null }],
  [{}, { ETCDCTL_USERNAME: "ann", ETCDCTL_PASSWORD: "p" }, { username: "ann", password: "p" }],
  [
    { username: "bob" },
    { ETCDCTL_USERNAME: "ann", ETCDCTL_PASSWORD: "" },
    { username: "bob", password: null },
  ],
  [{ "password-file": "f" }, { ETCDCTL_PASSWORD_FILE: "g" }, { passwordFile: "f" }],
  [{ "password-file": "f" }, { ETCDCTL_USERNAME: "ann:p" }, { username: "ann", passwordFile: "f" }],
  [{}, { ETCDCTL_PASSWORD_FILE: "g" }, { passwordFile: "g" }],
])("reads credentials from %j and %j", (flags, environment, expected) => {
  expect(parse(flags, environment)).toMatchObject(expected);
});

test.each([
  [{}, null],
  [{ HTTP_PROXY: "" }, null],
  [{ NO_PROXY: "h" }, null],
  [{ HTTP_PROXY: "http://p:1" }, { HTTP_PROXY: "http://p:1", NO_PROXY: "localhost,127.0.0.1,::1" }],
  [
    { https_proxy: "http://p:1", no_proxy: "a,.b" },
    { HTTPS_PROXY: "http://p:1", NO_PROXY: "localhost,127.0.0.1,::1,a,.b" },
  ],
])("derives from %j the proxy settings %j", (environment, proxy) => {
  expect(parse({}, environment).proxy).toEqual(proxy);
});

describe("the flags that a suggested command repeats", () => {
  // A new global flag is repeated unless it is listed here.
  const OMITTED = new Set(["output", "debug", "timeout", "total-timeout"]);

  test.each(GLOBAL_FLAGS.filter(({ name }) => !OMITTED.has(name)))("include --$name", ({ name, kind }) => {
    const [value, word] = kind === "boolean" ? ["true", `--${name}`] : ["x", `--${name}=x`];
    const keyPair = { ETCDCTL_CERT_FILE: "a.crt", ETCDCTL_KEY_FILE: "a.key" };

    expect(parse({ [name]: value }, keyPair).targetFlags).toEqual([word]);
  });
});
