// Runs jobs under `kvctl lock` against a real member, and injects faults into the holder.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { KVCTL, printed, startKvctl } from "../../../../testing/harness/holders.ts";
import { keys, put } from "../../../../testing/harness/keys.ts";
import { startSingle } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";
import type { ServerProcess } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";
import { serve } from "../harness/kvctl-process.ts";

let member: Member;

beforeAll(async () => void (member = await startSingle()));
afterAll(() => member[Symbol.asyncDispose]());

/** Runs a shell script under a lock whose TTL is longer than any test, so only a release frees it. */
function locked(directory: string, script: string, ...flags: readonly string[]): ServerProcess {
  return startKvctl(member.clientUrl, "lock", "--ttl=600", directory, ...flags, "--", "sh", "-c", script);
}

async function entryCount(directory: string): Promise<number> {
  return (await keys("GET", member.clientUrl, directory)).body.node?.nodes?.length ?? 0;
}

function untilEntries(directory: string, count: number): Promise<true> {
  return until(`${count} entries`, async () => (await entryCount(directory)) === count || null);
}

test.each(["--wait=0", "--wait=1h"])("rejects a directory with an ordinary key, with %s", async (flag) => {
  await put(member.clientUrl, "/shared/note", "v");
  const kvctl = locked("/shared", "echo ran", flag);

  expect(await kvctl.exit()).toMatchObject({ code: 1 });
  expect(kvctl.log).toContain('"/shared/note" is not a lock entry');
  expect(await entryCount("/shared")).toBe(1);
});

test.each(["--wait=0", "--wait=1h"])(
  "removes the empty directory unless told to keep it, with %s",
  async (flag) => {
    await locked("/order-1", "true", flag, "--remove-empty-dir=false").exit();
    expect((await keys("GET", member.clientUrl, "/order-1")).status).toBe(200);

    expect(await locked("/order-1", "exit 3", flag).exit()).toMatchObject({ code: 3 });
    expect((await keys("GET", member.clientUrl, "/order-1")).status).toBe(404);
  },
);

// These tests mostly wait for TTLs.
describe.concurrent("jobs never overlap", () => {
  /** A job that ignores SIGTERM, as does its child in another process group. */
  const STUBBORN = `trap '' TERM; bash -c "set -m; sleep 120 & echo started $KV_FENCING_TOKEN $PPID $$ \\$!; wait"`;
  interface Holder {
    readonly kvctl: ServerProcess;
    readonly relay: Relay;
    readonly watchdog: number;
  }

  test.each<[string, (holder: Holder) => unknown, number | null]>([
    ["the holder is cut off", ({ relay }) => relay.silence(), 76],
    ["kvctl is killed", ({ kvctl }) => kvctl.signal("SIGKILL"), null],
    ["kvctl is stopped", ({ kvctl }) => kvctl.signal("SIGSTOP"), 76],
    ["the watchdog is killed", ({ watchdog }) => process.kill(watchdog, "SIGKILL"), 76],
  ])("if %s", async (name, inject, code) => {
    const directory = `/${name.replaceAll(" ", "-")}`;
    await using relay = await Relay.to(member.clientUrl);
    const kvctl = startKvctl(relay.url, "lock", "--ttl=10", directory, "--", "sh", "-c", STUBBORN);
    const [token = 0, watchdog = 0, ...pids] = await printed(kvctl, "started");
    // The successor's first action is to print the processes of the first job that are not dead.
    const stats = pids.map((pid) => `/proc/${pid}/stat`).join(" ");
    const next = locked(directory, `grep -sv ') Z ' ${stats}; echo next $KV_FENCING_TOKEN`);
    await untilEntries(directory, 2);

    inject({ kvctl, relay, watchdog });

    await next.exit();
    expect(next.output).toMatch(/^next \d+\n$/);
    expect((await printed(next, "next"))[0]).toBeGreaterThan(token);
    relay.heal();
    expect(await kvctl.kill("SIGCONT")).toMatchObject({ code });
  });

  test("if a background process outlives the command", async () => {
    const first = locked("/background", "timeout 120 sleep 120 & echo started $$");
    const [shell] = await printed(first, "started");
    await until("the shell's exit", () => !existsSync(`/proc/${shell}`) || null);

    expect(await locked("/background", "echo ran", "--wait=0").exit()).toMatchObject({ code: 75 });
    expect(await first.kill("SIGINT")).toMatchObject({ code: 0 });
    expect(await entryCount("/background")).toBe(0);
  });
});

test.concurrent("heartbeats keep a job running past its first deadline, and a deleted key stops it with SIGTERM", async () => {
  const script = "trap 'echo terminated; exit' TERM; sleep 9; echo survived; sleep 120 & wait";
  const holder = startKvctl(member.clientUrl, "lock", "--ttl=10", "/long", "--", "sh", "-c", script);
  await printed(holder, "survived");

  await keys("DELETE", member.clientUrl, "/long?recursive=true");

  expect(await holder.exit()).toMatchObject({ code: 76 });
  expect(holder.output).toBe("survived\nterminated\n");
});

test("passes on arguments, stdin and the exit status, and releases the lock", async () => {
  const job = ["sh", "-c", 'cat; echo "$@"; exit 7', "sh", "$HOME *", "--ttl", "--", "-h"];
  const argv = [...KVCTL.slice(1), "--endpoints", member.clientUrl, "lock", "/plain", "--", ...job];
  const child = spawn(KVCTL[0], argv, { stdio: ["pipe", "pipe", "inherit"] });
  child.stdin.end("input\n");

  const [output, [code]] = await Promise.all([text(child.stdout), once(child, "close")]);

  expect([code, output, await entryCount("/plain")]).toStrictEqual([7, "input\n$HOME * --ttl -- -h\n", 0]);
});

test("exits like a shell if the command is missing, not executable or killed", async () => {
  const commands = [[join(member.dir, "missing")], [member.dir], ["sh", "-c", "kill -KILL $$"]];
  const runs = commands.map((argv) => startKvctl(member.clientUrl, "lock", "/status", "--", ...argv));
  const exits = await Promise.all(runs.map((run) => run.exit()));

  expect(exits.map(({ code }) => code)).toStrictEqual([127, 126, 137]);
  expect(runs[1]?.log).toContain("permission denied");
  expect(await entryCount("/status")).toBe(0);
});

test("forwards signals, and holds the lock until the command exits", async () => {
  const names = ["TERM", "INT", "HUP", "QUIT"] as const;
  const traps = names.map((name) => `process.on("SIG${name}", () => console.log("${name}"));`).join("");
  const script = `${traps} setTimeout(() => {}, 120_000); console.log("started")`;
  const holder = startKvctl(member.clientUrl, "lock", "/signals", "--", process.execPath, "-e", script);
  await printed(holder, "started");

  for (const name of names) {
    holder.signal(`SIG${name}`);
    await printed(holder, name);
  }

  expect(await entryCount("/signals")).toBe(1);
  expect(await holder.kill("SIGUSR2")).toMatchObject({ code: 140 });
});

test("a waiter leaves the line after --wait or a signal, and an outage is not reported as a held lock", async () => {
  const holder = locked("/busy", "echo started; sleep 120");
  await printed(holder, "started");
  const interrupted = locked("/busy", "echo ran");
  await untilEntries("/busy", 2);
  await using relay = await Relay.to(member.clientUrl);
  relay.cut();
  const cutOff = startKvctl(relay.url, "lock", "--wait=200ms", "/busy", "--", "echo", "ran");
  const impatient = locked("/busy", "echo ran", "--wait", "5s");

  expect(await interrupted.kill("SIGINT")).toMatchObject({ signal: "SIGINT" });
  expect(await impatient.exit()).toMatchObject({ code: 75 });
  expect(await cutOff.exit()).toMatchObject({ code: 4 });
  expect(interrupted.output + impatient.output + cutOff.output).toBe("");
  await untilEntries("/busy", 1);
  expect(await holder.kill("SIGTERM")).toMatchObject({ code: 143 });
});

test.skipIf(!isInstalled("script", ["-qec", "true", "/dev/null"]))(
  "on a terminal, the command reads input, Ctrl-Z is rejected and Ctrl-C stops the command",
  async () => {
    const job = `bash -c 'echo started; read word; (echo "got $word"; exec sleep 600); echo continued'`;
    const line = `exec ${KVCTL.join(" ")} --endpoints ${member.clientUrl} lock /terminal -- ${job}`;
    const terminal = spawn("script", ["-qec", line, "/dev/null"]);
    onTestFinished(() => void terminal.kill("SIGKILL"));
    let screen = "";
    terminal.stdout.on("data", (chunk) => (screen += String(chunk)));

    for (const [shown, typed] of [
      ["started", "hello\n"],
      ["got hello", "\u001a"],
      ["cannot be suspended", "\u0003"],
    ] as const) {
      await until(shown, () => screen.includes(shown) || null);
      terminal.stdin.write(typed);
    }

    expect((await once(terminal, "close"))[0]).toBe(130);
    expect(await entryCount("/terminal")).toBe(0);
  },
);

test.each(["--no-sync", "--no-sync=false"])(
  "--wait limits the wait for a hung server, with %s",
  async (flag) => {
    const url = await serve(() => undefined);
    const kvctl = startKvctl(
      url,
      flag,
      "--timeout=1h",
      "lock",
      "--ttl=1h",
      "--wait=300ms",
      "/a",
      "--",
      "true",
    );

    expect(await kvctl.exit()).toMatchObject({ code: 4 });
    expect(kvctl.log).toContain("before --wait expired");
  },
);

test("a cluster that hangs during --wait is not reported as a held lock", async () => {
  let requests = 0;
  const url = await serve((_, response) => {
    const node = {
      key: "/a",
      dir: true,
      nodes: [{ key: "/a/1", value: "", createdIndex: 1, modifiedIndex: 1 }],
    };
    if (++requests <= 2)
      response.writeHead(200, { "X-Etcd-Index": 1 }).end(JSON.stringify({ action: "get", node }));
  });
  const kvctl = startKvctl(url, "--timeout=1h", "lock", "--ttl=1h", "--wait=1500ms", "/a", "--", "true");

  expect(await kvctl.exit()).toMatchObject({ code: 4 });
  expect(kvctl.log).toContain("before --wait expired");
});

test.each(["--wait=0", "--wait=1h", "--ttl=1h"])(
  "reports a rejection without waiting, with %s",
  async (flag) => {
    const url = await serve(({ method }, response) => {
      if (method === "GET")
        response.writeHead(404).end('{"errorCode":100,"message":"Key not found","index":1}');
      else
        response
          .writeHead(403, { "X-Kv-Rejected": "quota" })
          .end('{"errorCode":300,"message":"","cause":"full"}');
    });
    const kvctl = startKvctl(url, "lock", flag, "/a", "--", "true");

    expect(await kvctl.exit()).toMatchObject({ code: 4 });
    expect(kvctl.log).toContain("rejected (quota): full");
  },
);
