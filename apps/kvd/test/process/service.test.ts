// kvd as a service: what a service manager is told, what happens to the log when nobody reads it, and
// which ends of a terminal or a start it survives.

import { spawn, spawnSync } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmod, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, expect, test } from "vitest";
import { TestGateway } from "./harness/gateway.ts";
import { get, getJson, put } from "./harness/keys.ts";
import { initialCluster, newMember } from "./harness/member.ts";
import type { Member } from "./harness/member.ts";
import { ServerProcess, serverCommand } from "./harness/server-process.ts";
import { until } from "./harness/until.ts";

let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-service-"));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/** A program `systemd-notify` that writes down what it is told, and the variables that make kvd call it. */
async function notifyTo(name: string) {
  const programs = await mkdtemp(join(dir, "programs-"));
  const messages = join(programs, "messages");
  await writeFile(join(programs, "systemd-notify"), `#!/bin/sh\necho "$NOTIFY_SOCKET $*" >>'${messages}'\n`);
  await chmod(join(programs, "systemd-notify"), 0o755);
  await writeFile(messages, "");
  return {
    env: { NOTIFY_SOCKET: name, PATH: `${programs}:${process.env["PATH"]}` },
    messages: async () => (await readFile(messages, "utf8")).split("\n").slice(0, -1),
  };
}

test("a service manager is told that the member serves, and that it stops", async () => {
  await using server = await newMember("single");
  const manager = await notifyTo("@abstract");
  server.env = manager.env;
  await server.start(initialCluster([server]));

  // An old systemd-notify loses one now and then, so it is said again.
  await until("READY=1 twice", async () => ((await manager.messages()).length > 1 ? true : null));
  expect(new Set(await manager.messages())).toStrictEqual(new Set(["@abstract --ready"]));
  expect(await getJson<unknown>(`${server.clientUrl}/health`)).toStrictEqual({ health: "true" });

  expect((await server.process.kill("SIGTERM")).signal).toBe("SIGTERM");
  const isLast = async (): Promise<true | null> =>
    (await manager.messages()).at(-1) === "@abstract STOPPING=1" ? true : null;
  await until("STOPPING=1", isLast);
});

test("a member whose others are away is ready as well: whoever waits for it may have to start them", async () => {
  await using server = await newMember("a");
  await using other = await newMember("b");
  const manager = await notifyTo("/run/notify");
  server.env = manager.env;
  server.spawn(initialCluster([server, other]));

  await until("READY=1", async () => ((await manager.messages()).length > 0 ? true : null));

  expect(new Set(await manager.messages())).toStrictEqual(new Set(["/run/notify --ready"]));
});

test("and so is a gateway whose etcd is away", async () => {
  await using etcd = await newMember("away");
  await using gateway = await TestGateway.at([etcd.clientUrl]);
  const manager = await notifyTo("/run/notify");
  gateway.spawn(manager.env);

  await until("READY=1", async () => ((await manager.messages()).length > 0 ? true : null));

  expect(new Set(await manager.messages())).toStrictEqual(new Set(["/run/notify --ready"]));
});

test("without the program that tells the service manager the member says so, and serves", async () => {
  await using server = await newMember("single");
  server.env = { NOTIFY_SOCKET: "/run/notify", PATH: dir };
  await server.start(initialCluster([server]));

  await server.process.logged(/ E \| etcdmain: failed to notify systemd for readiness: .*systemd-notify/);
  expect((await put(server.clientUrl, "/a", "b")).value).toBe("b");
});

/** Makes a program process 1 of a small container. */
const CONTAINER = ["--user", "--map-root-user", "--pid", "--fork", "--kill-child"];

test.skipIf(spawnSync("unshare", [...CONTAINER, "true"]).status !== 0)(
  "a container that still starts is stopped like any other, without waiting to be killed",
  async () => {
    // Nobody answers there, and it asks until somebody does.
    const flags = ["--proxy=on", "--discovery=http://127.0.0.1:1/token"];
    const command = ["unshare", ...CONTAINER, ...serverCommand()] as const;
    await using server = new ServerProcess(flags, { command, cwd: dir });
    await server.logged(/retrying in 2s/);

    const inside = await readFile(`/proc/${server.pid}/task/${server.pid}/children`, "utf8");
    process.kill(Number(inside), "SIGTERM");

    expect(await server.exit()).toStrictEqual({ code: 0, signal: null });
  },
);

test("with --debug the log tells who has asked for what", async () => {
  await using server = await newMember("single");
  await server.start([...initialCluster([server]), "--debug"]);

  await put(server.clientUrl, "/a", "b");

  await server.process.logged(
    / D \| etcdhttp: request \[method=PUT path=\/v2\/keys\/a from=127\.0\.0\.\d+\]/,
  );
});

/** A request that the log has a line about. */
async function logLine(server: Member): Promise<void> {
  const answer = await fetch(`${server.clientUrl}/config/local/log`, {
    method: "PUT",
    body: '{"Level":"INFO"}',
  });
  expect(answer.status).toBe(204);
}

/** Starts a member whose log nobody reads. */
async function startUnread(server: Member): Promise<ChildProcess> {
  const [program, ...words] = serverCommand();
  const flags = [...words, ...server.flags(), ...initialCluster([server])];
  const child = spawn(program, flags, { stdio: ["ignore", "ignore", "pipe"] });
  child.stderr?.pause();
  await until("an answer", () => put(server.clientUrl, "/first", "1").catch(() => null));
  return child;
}

test("a reader of the log that hangs stops neither the member nor its end", async () => {
  await using server = await newMember("single");
  const child = await startUnread(server);
  try {
    // More than fits between the processes.
    for (let n = 0; n < 30; n++) await Promise.all(Array.from({ length: 50 }, () => logLine(server)));
    expect((await put(server.clientUrl, "/last", "2")).value).toBe("2");

    child.kill("SIGTERM");
    expect(await once(child, "exit")).toStrictEqual([null, "SIGTERM"]);
  } finally {
    child.kill("SIGKILL");
  }
});

test("a closed reader of the log is no reason to stop serving", async () => {
  await using server = await newMember("single");
  const child = await startUnread(server);
  try {
    child.stderr?.destroy();
    await Promise.all(Array.from({ length: 20 }, () => logLine(server)));

    expect((await get(server.clientUrl, "/first")).value).toBe("1");
  } finally {
    child.kill("SIGKILL");
    await once(child, "exit");
  }
});

test.each([
  ["nohup is the parent's word", 'nohup "$@" & echo $!; wait'],
  ["nohup was called further up", `nohup sh -c '"$@" & echo $!; wait' sh "$@"`],
  ["the shell ignores the signal", `trap '' HUP; "$@" & echo $!; wait`],
])("SIGHUP has no effect when it was ignored at the start: %s", async (_, script) => {
  await using server = await newMember("single");
  const words = [...serverCommand(), ...server.flags(), ...initialCluster([server])];
  const shell = spawn("bash", ["-c", script, "bash", ...words], { stdio: ["ignore", "pipe", "ignore"] });
  const pid = Number(String((await once(shell.stdout, "data"))[0]));
  try {
    await until("an answer", () => put(server.clientUrl, "/a", "1").catch(() => null));
    process.kill(pid, "SIGHUP");

    expect((await put(server.clientUrl, "/a", "2")).value).toBe("2");
    expect((await put(server.clientUrl, "/a", "3")).value).toBe("3");
  } finally {
    process.kill(pid, "SIGKILL");
    await once(shell, "exit");
  }
});

test("a start that fails says why although a client is waiting", async () => {
  await using server = await newMember("typo");
  const { hostname, port } = new URL(server.clientUrl);
  const running = server.spawn(["--initial-cluster", `a=${server.peerUrl}`]);

  const over = new AbortController();
  const clients = (async () => {
    while (!over.signal.aborted) {
      const socket = connect(Number(port), hostname).on("error", () => undefined);
      socket.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\n");
      socket.setTimeout(500, () => socket.destroy()); // health checks have little patience
      await new Promise((resolve) => socket.once("close", resolve));
    }
  })();
  const exit = await running.exit();
  over.abort();
  await clients;

  expect(exit).toStrictEqual({ code: 1, signal: null });
  expect(running.log).toMatch(/ C \| etcdmain: couldn't find local name "typo" in the initial cluster/);
});

test("a member that tells others to come and listens for its own machine alone says so", async () => {
  await using server = await newMember("single");
  await server.start([...initialCluster([server]), "--advertise-client-urls=http://192.0.2.1:2379"]);

  await server.process.logged(
    / W \| etcdmain: --listen-client-urls: others look for this member at http:\/\/192\.0\.2\.1:2379, and it listens only on /,
  );
  expect(server.process.log).not.toContain("--listen-peer-urls: others");
});

test("localhost is found at both of its addresses", async () => {
  await using server = await newMember("single");
  const { port } = new URL(server.clientUrl);
  await server.start([...initialCluster([server]), "--listen-client-urls", `http://localhost:${port}`]);

  expect((await put(`http://127.0.0.1:${port}`, "/a", "1")).value).toBe("1");
  const hasIpv6 = /^0{31}1 /m.test(await readFile("/proc/net/if_inet6", "latin1").catch(() => ""));
  if (hasIpv6) expect((await get(`http://[::1]:${port}`, "/a")).value).toBe("1");
});

test("a second signal ends at once a member that still waits for answers", async () => {
  await using server = await newMember("a");
  await using other = await newMember("b");
  const members = initialCluster([server, other]);
  await Promise.all([server.start(members), other.start(members)]);
  // The leader proposes one, which would wait as well.
  await until("a version of the cluster", async () => {
    const { etcdcluster } = await getJson<{ etcdcluster: string }>(`${server.clientUrl}/version`);
    return etcdcluster === "not_decided" ? null : true;
  });
  other.process.signal("SIGSTOP"); // connected, so that it might still help to give an answer
  const answer = put(server.clientUrl, "/a", "1").then(
    () => "answered",
    (error: unknown) => (error instanceof TypeError ? "cut off" : "answered"),
  );
  await until("a write that waits", async () => {
    const metrics = await (await fetch(`${server.clientUrl}/metrics`)).text();
    return /^etcd_server_pending_proposal_total 1$/m.test(metrics) ? true : null;
  });

  server.process.signal("SIGTERM");
  await server.process.logged(/received terminated signal, shutting down/);

  expect(await server.process.kill("SIGTERM")).toStrictEqual({ code: null, signal: "SIGTERM" });
  expect(await answer).toBe("cut off");
});
