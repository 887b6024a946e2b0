// Holds every command in the table to the same conventions.

import { startTestServer } from "@kv/client/testing";
import type { TestServer } from "@kv/client/testing";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { argumentLimit } from "./cli/unused-input.ts";
import { COMMANDS, SECTIONS } from "./commands.ts";
import type { Call, Command } from "./cli/command.ts";
import { kvctl } from "../test/support/run-program.ts";

/** The commands that print only status messages, a script or another program's output. */
const WITHOUT_DATA = [
  /^(?:lock|register|exec|exec-watch|pull|dns|import|completion)$/,
  /^(?:auth|gateway|tls) /,
  /^(?:user|role) (?:add|remove|grant|revoke|passwd)$/,
  /^(?:member (?:remove|update|promote)|cluster (?:init|upgrade)|data cut)$/,
];

const ALL = COMMANDS.flatMap((entry): [string, Command][] =>
  "commands" in entry
    ? entry.commands.map((one) => [`${entry.name} ${one.name}`, one])
    : [[entry.name, entry]],
);

describe.each(ALL)("%s", (path, command) => {
  const example = (command.example.match(/"[^"]*"|'[^']*'|\S+/g) ?? []).slice(1);

  /** Parses a command line without running the command, and returns its call and the warnings. */
  async function parse(argv: readonly string[]): Promise<{ call: Call | undefined; stderr: string }> {
    const run = vi.spyOn(command, "run").mockResolvedValue(0);
    onTestFinished(() => run.mockRestore());
    const { stderr } = await kvctl(argv);
    return { call: run.mock.lastCall?.[0], stderr };
  }

  test("has a valid example in its help", async () => {
    expect((await kvctl(["help", ...path.split(" ")])).stdout).toContain(`Example:\n  kvctl ${path}`);
    expect(await parse(example)).toEqual({ call: expect.anything(), stderr: "" });
  });

  test("supports -o json if it prints data, and warns otherwise", async () => {
    const { stderr } = await parse([...path.split(" "), "-o", "json"]);
    expect(stderr.includes("-o json is ignored")).toBe(WITHOUT_DATA.some((pattern) => pattern.test(path)));
  });

  test("rejects arguments beyond its synopsis", async () => {
    const { stderr } = await parse([...path.split(" "), "1", "2", "3", "4"]);
    expect(stderr.includes("too many arguments")).toBe(!/\.\.\.|…/.test(command.usage));
  });

  test("declares every time span as a duration", () => {
    const spans = command.flags.filter(
      ({ name, help }) => /ttl|timeout|interval|wait|drain/.test(name) || /\bseconds\b/.test(help),
    );
    expect(spans.filter(({ kind }) => kind !== "duration" && kind !== "boolean")).toEqual([]);
  });
});

test.each([
  ["", 0],
  ["KEY [VALUE]", 2],
  ["DIR --at SEGMENT:OFFSET", 1],
  ["DIR|FILE...", Infinity],
])("the synopsis %j allows %d arguments", (usage, limit) => {
  expect(argumentLimit(usage)).toBe(limit);
});

test("help lists each command under its job", async () => {
  const paragraphs = (await kvctl(["--help"])).stdout.split("\n\n");
  for (const [heading, commands] of Object.entries(SECTIONS)) {
    const paragraph = paragraphs.find((text) => text.startsWith(`${heading}:`));
    for (const { name } of commands) expect(paragraph).toContain(`\n  ${name} `);
  }
});

describe("against a server", () => {
  let server: TestServer;
  const run = (line: string): ReturnType<typeof kvctl> =>
    kvctl(["--endpoints", server.url, ...line.split(" ")]);

  beforeAll(async () => {
    server = await startTestServer();
    for (const line of ["set /a/k 1", "set /b/k 2", "user add web:secret --read /a"]) await run(line);
  });
  afterAll(() => server.close());

  test.each<[string, object]>([
    ["ls /a", { nodes: [{ key: "/a/k", dir: false, value: "1", ttl: null }], more: false }],
    ["ls --limit 1 /", { nodes: [{ key: "/a", dir: true, value: null }], more: true }],
    ["diff /a /b", { key: "/k", before: { value: "1" }, after: { value: "2" } }],
    ["member list", { members: [{ isLeader: true }] }],
    ["cluster-health", { healthy: true, members: [{ health: "healthy" }] }],
    ["user list", { users: [{ name: "web" }] }],
    ["user get web", { name: "web", roles: ["web"] }],
    ["role list", { roles: [{ name: "root" }, { name: "web" }] }],
    ["role get web", { name: "web", permissions: { read: ["/a", "/a/*"], write: [] } }],
    ["lease grant 2m --timeout 60", { ttl: 120 }],
    ["set /t v --ttl 1h", { node: { ttl: expect.closeTo(3_600, -3) } }],
  ])("%s prints JSON", async (line, expected) => {
    const { stdout, stderr } = await run(`-o json ${line}`);
    expect(stderr).toBe("");
    expect(JSON.parse(stdout)).toMatchObject(expected);
  });

  test.each([
    ["set /k hello world", 1, "too many arguments: world"],
    ["rm /k /b/k", 1, "too many arguments: /b/k"],
    ["set /k new --ttl 50 --ttl 60", 1, "--ttl is repeated"],
    ["set /k new --peers 127.0.0.1:1", 1, "--peers contradicts --endpoints"],
    ["set --ttl 60 /k new --swap-with-value other", 4, "Compare failed"],
    ["set /k new --swap-with-value=", 1, "--swap-with-value must not be empty"],
    ["set /k new --swap-with-index 0", 1, "--swap-with-index must be at least 1"],
    ["rm /k --with-value=", 1, "--with-value must not be empty"],
    ["rm --dir /k --with-index -1", 1, "--with-index must be at least 1"],
    ["update /k new", 1, "keep it with --keep-ttl"],
    ["set /k new --swap-with-value old", 1, "keep it with --keep-ttl"],
    ["set /k new --keep-ttl", 1, "--keep-ttl needs"],
    ["update /k new --keep-ttl --ttl 5", 1, "--keep-ttl cannot be used"],
    ["update /k new --ttl 10000000000", 1, "ttl must be"],
    ["updatedir /k", 1, "--ttl required"],
  ])("%s fails and changes nothing", async (line, exitCode, message) => {
    const { node } = await server.client.keys.set("/k", "old", { ttl: 600 });

    expect(await run(line)).toEqual({ exitCode, stdout: "", stderr: expect.stringContaining(message) });
    expect((await server.client.keys.get("/k")).etcdIndex).toBe(node.modifiedIndex);
  });

  test.each([
    ["update /k new --keep-ttl", true],
    ["set /k new --swap-with-value old --keep-ttl", true],
    ["update /k new --ttl 0", false],
    ["set /k new", false],
  ])("%s keeps the TTL: %s", async (line, keeps) => {
    const { node } = await server.client.keys.set("/k", "old", { ttl: 600 });

    expect(await run(line)).toEqual({ exitCode: 0, stdout: "new\n", stderr: "" });
    expect((await server.client.keys.get("/k")).node.expiration).toBe(keeps ? node.expiration : null);
  });
});
