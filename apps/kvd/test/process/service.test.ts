// Tests kvd as a service: systemd notifications, stalled log readers, signals and failed starts.

import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { chmod, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { afterAll, beforeAll, expect, test } from "vitest";
import { TestGateway } from "../../../../testing/harness/gateway.ts";
import { get, getJson, put } from "../../../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../../../testing/harness/member.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { ServerProcess, serverCommand } from "../../../../testing/harness/server-process.ts";
import { until } from "../../../../testing/harness/until.ts";
import { isInstalled } from "../../../../testing/support/prerequisites.mjs";

let dir: string;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "kvd-service-"));
});
afterAll(() => rm(dir, { recursive: true, force: true }));

/**
 * Installs a fake `systemd-notify` that records its arguments, and returns the environment that makes kvd
 * call it.
 */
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

test("notifies the service manager of readiness and shutdown", async () => {
  await using server = await newMember("single");
  const manager = await notifyTo("@abstract");
  server.env = manager.env;
  await server.start(initialCluster([server]));

  // kvd repeats the notification, because an old systemd-notify can lose it.
  await until("READY=1 twice", async () => ((await manager.messages()).length > 1 ? true : null));
  expect(new Set(await manager.messages())).toStrictEqual(new Set(["@abstract --ready"]));
  expect(await getJson<unknown>(`${server.clientUrl}/health`)).toStrictEqual({ health: "true" });

  expect((await server.process.kill("SIGTERM")).signal).toBe("SIGTERM");
  const isLast = async (): Promise<true | null> =>
    (await manager.messages()).at(-1) === "@abstract STOPPING=1" ? true : null;
  await until("STOPPING=1", isLast);
});

test("a member reports ready while its peers are down", async () => {
  await using server = await newMember("a");
  await using other = await newMember("b");
  const manager = await notifyTo("/run/notify");
  server.env = manager.env;
  server.spawn(initialCluster([server, other]));

  await until("READY=1", async () => ((await manager.messages()).length > 0 ? true : null));

  expect(new Set(await manager.messages())).toStrictEqual(new Set(["/run/notify --ready"]));
});

test("a gateway reports ready while etcd is down", async () => {
  await using etcd = await newMember("away");
  await using gateway = await TestGateway.at([etcd.clientUrl]);
  const manager = await notifyTo("/run/notify");
  gateway.spawn(manager.env);

  await until("READY=1", async () => ((await manager.messages()).length > 0 ? true : null));

  expect(new Set(await manager.messages())).toStrictEqual(new Set(["/run/notify --ready"]));
});

test("logs an error and serves if systemd-notify is missing", async () => {
  await using server = await newMember("single");
  server.env = { NOTIFY_SOCKET: "/run/notify", PATH: dir };
  await server.start(initialCluster([server]));

  await server.process.logged(/ E \| etcdmain: failed to notify systemd for readiness: .*systemd-notify/);
  expect((await put(server.clientUrl, "/a", "b")).value).toBe("b");
});

/** The unshare flags that run a program as PID 1. */
const CONTAINER = ["--user", "--map-root-user", "--pid", "--fork", "--kill-child"];

test.runIf(isInstalled("unshare", [...CONTAINER, "true"]))(
  "exits on SIGTERM during startup when running as PID 1",
  async () => {
    // Nothing listens on this port, so discovery retries forever.
    const flags = ["--proxy=on", "--discovery=http://127.0.0.1:1/token"];
    const command = ["unshare", ...CONTAINER, ...serverCommand()] as const;
    await using server = new ServerProcess(flags, { command, cwd: dir });
    await server.logged(/retrying in 2s/);

    const inside = await readFile(`/proc/${server.pid}/task/${server.pid}/children`, "utf8");
    process.kill(Number(inside), "SIGTERM");

    expect(await server.exit()).toStrictEqual({ code: 0, signal: null });
  },
);

test("--debug logs each request and its source address", async () => {
  await using server = await newMember("single");
  await server.start([...initialCluster([server]), "--debug"]);

  await put(server.clientUrl, "/a", "b");

  await server.process.logged(
    / D \| etcdhttp: request \[method=PUT path=\/v2\/keys\/a from=127\.0\.0\.\d+\]/,
  );
});

/** Sends a request that produces a log line. */
async function logLine(server: Member): Promise<void> {
  const response = await fetch(`${server.clientUrl}/config/local/log`, {
    method: "PUT",
    body: '{"Level":"INFO"}',
  });
  expect(response.status).toBe(204);
}

/** Starts a member whose stderr is never read. */
async function startUnread(server: Member): Promise<ChildProcess> {
  const [program, ...args] = serverCommand();
  const flags = [...args, ...server.flags(), ...initialCluster([server])];
  const child = spawn(program, flags, { stdio: ["ignore", "ignore", "pipe"] });
  child.stderr?.pause();
  await until("a response", () => put(server.clientUrl, "/first", "1").catch(() => null));
  return child;
}

test("a stalled log reader blocks neither requests nor shutdown", async () => {
  await using server = await newMember("single");
  const child = await startUnread(server);
  try {
    // Log more than the pipe buffer holds.
    for (let n = 0; n < 30; n++) await Promise.all(Array.from({ length: 50 }, () => logLine(server)));
    expect((await put(server.clientUrl, "/last", "2")).value).toBe("2");

    child.kill("SIGTERM");
    expect(await once(child, "exit")).toStrictEqual([null, "SIGTERM"]);
  } finally {
    child.kill("SIGKILL");
  }
});

test("keeps serving after the log reader closes", async () => {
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
  ["started by nohup", 'nohup "$@" & echo $!; wait'],
  ["parent started by nohup", `nohup sh -c '"$@" & echo $!; wait' sh "$@"`],
  ["the shell ignores the signal", `trap '' HUP; "$@" & echo $!; wait`],
])("ignores SIGHUP if it was ignored at startup: %s", async (_, script) => {
  await using server = await newMember("single");
  const args = [...serverCommand(), ...server.flags(), ...initialCluster([server])];
  const shell = spawn("bash", ["-c", script, "bash", ...args], { stdio: ["ignore", "pipe", "ignore"] });
  const pid = Number(String((await once(shell.stdout, "data"))[0]));
  try {
    await until("a response", () => put(server.clientUrl, "/a", "1").catch(() => null));
    process.kill(pid, "SIGHUP");

    expect((await put(server.clientUrl, "/a", "2")).value).toBe("2");
    expect((await put(server.clientUrl, "/a", "3")).value).toBe("3");
  } finally {
    process.kill(pid, "SIGKILL");
    await once(shell, "exit");
  }
});

test("a failed start logs its reason and exits even while clients are connecting", async () => {
  await using server = await newMember("typo");
  const { hostname, port } = new URL(server.clientUrl);
  const running = server.spawn(["--initial-cluster", `a=${server.peerUrl}`]);

  const over = new AbortController();
  const clients = (async () => {
    while (!over.signal.aborted) {
      const socket = connect(Number(port), hostname).on("error", () => undefined);
      socket.write("GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n");
      socket.setTimeout(500, () => socket.destroy()); // like a health check with a short timeout
      await new Promise((resolve) => socket.once("close", resolve));
    }
  })();
  const exit = await running.exit();
  over.abort();
  await clients;

  expect(exit).toStrictEqual({ code: 1, signal: null });
  expect(running.log).toMatch(/ C \| etcdmain: couldn't find local name "typo" in the initial cluster/);
});

test("warns if an external URL is advertised but only loopback is bound", async () => {
  await using server = await newMember("single");
  await server.start([...initialCluster([server]), "--advertise-client-urls=http://192.0.2.1:2379"]);

  await server.process.logged(
    / W \| etcdmain: .*code=listener-loopback-only flag=--listen-client-urls advertised=http:\/\/192\.0\.2\.1:2379 /,
  );
  expect(server.process.log).not.toContain("code=listener-loopback-only flag=--listen-peer-urls");
});

test("listens on both IPv4 and IPv6 for localhost", async () => {
  await using server = await newMember("single");
  const { port } = new URL(server.clientUrl);
  await server.start([...initialCluster([server]), "--listen-client-urls", `http://localhost:${port}`]);

  expect((await put(`http://127.0.0.1:${port}`, "/a", "1")).value).toBe("1");
  const hasIpv6 = /^0{31}1 /m.test(await readFile("/proc/net/if_inet6", "latin1").catch(() => ""));
  if (hasIpv6) expect((await get(`http://[::1]:${port}`, "/a")).value).toBe("1");
});

test("a second signal kills a member that is draining requests", async () => {
  await using server = await newMember("a");
  await using other = await newMember("b");
  const members = initialCluster([server, other]);
  await Promise.all([server.start(members), other.start(members)]);
  // Wait for the version proposal, which would otherwise also count as pending.
  await until("a version of the cluster", async () => {
    const { etcdcluster } = await getJson<{ etcdcluster: string }>(`${server.clientUrl}/version`);
    return etcdcluster === "not_decided" ? null : true;
  });
  other.process.signal("SIGSTOP"); // the peer stays connected, so the write could still commit
  const response = put(server.clientUrl, "/a", "1").then(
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
  expect(await response).toBe("cut off");
});
