// The workloads of `pnpm bench v3` that use etcd's Go client, from Debian's golang-etcd-server-dev.

import { spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as delay } from "node:timers/promises";
import { makeCa, makeCertificate } from "../../../testing/harness/certificates.ts";
import { buildGoProgram } from "../../../testing/harness/go-programs.ts";
import { preciseCpuSeconds, residentBytes } from "../../harness/cpu-time.ts";
import type { Server } from "../../harness/server.ts";
import type { Sampler, Scenario } from "./v3-scenarios.ts";

/** The user may read and write only the keys of the load. */
const USER = "bench";

const AFTER_LOAD = { loadSeconds: 20, pauseSeconds: 30 };

/** The flags of go-load.go. */
export interface GoLoad {
  readonly operation: "range" | "put" | "stm";
  readonly connections: number;
  readonly calls: number;
  readonly keys: number;
  readonly "value-bytes": number;
}

/** A load on the leader. */
export function goScenario(name: string, title: string, load: GoLoad): Scenario {
  return {
    name,
    title,
    units: ["req/s", "CPU µs"],
    prepare: async (stack, server) => startLoad(stack, server, { ...load, endpoints: await server.url() }),
  };
}

/** The largest of three members after a sustained load on the leader, and after a pause. */
export function afterLoadScenario(name: string, title: string, load: GoLoad): Scenario {
  return {
    name,
    title,
    units: ["req/s", "resident MB", `resident MB ${AFTER_LOAD.pauseSeconds} s later`],
    isSingle: true,
    serverOptions: async () => ({ members: 3, hasDefaultSnapshots: true }),
    async prepare(stack, server) {
      const run = await startLoad(stack, server, { ...load, endpoints: await server.url() });
      const largestMb = (): number => Math.max(...server.pids.map((pid) => residentBytes([pid]))) / 1e6;
      return async () => {
        const [rate = 0] = await run(AFTER_LOAD.loadSeconds);
        const loadedMb = largestMb();
        await delay(AFTER_LOAD.pauseSeconds * 1_000);
        return [rate, loadedMb, largestMb()];
      };
    },
  };
}

/** A load on all of three members, with a client certificate and the token of a restricted user. */
export function securedScenario(name: string, title: string, load: GoLoad): Scenario {
  let certificate = { cert: "", key: "" };
  return {
    ...goScenario(name, title, load),
    async serverOptions(stack) {
      const dir = await mkdtemp(join(tmpdir(), "kv-bench-tls-"));
      stack.defer(() => rm(dir, { recursive: true, force: true }));
      const ca = makeCa(dir, "ca");
      certificate = makeCertificate(dir, "client", { ca, host: "127.0.0.1" });
      return { members: 3, hasTls: true, flags: ["--client-cert-auth", `--trusted-ca-file=${ca.cert}`] };
    },
    async prepare(stack, server) {
      await enableAuth(server);
      const endpoints = server.members.map(({ loadUrl }) => loadUrl).join();
      return startLoad(stack, server, { ...load, ...certificate, endpoints, user: USER });
    },
  };
}

async function startLoad(stack: AsyncDisposableStack, server: Server, flags: object): Promise<Sampler> {
  const program = await buildGoProgram(join(import.meta.dirname, "go-load.go"));
  const words = Object.entries(flags).map(([name, value]) => `-${name}=${String(value)}`);
  const child = stack.use(spawn(program, words, { stdio: ["pipe", "pipe", "inherit"] }));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (seconds) => {
    const cpuBefore = preciseCpuSeconds(server.pids);
    child.stdin.write(`${seconds}\n`);
    const line = await lines.next();
    if (line.done === true) throw new Error("the Go client has failed");
    const [count = 0, elapsedSeconds = 0] = line.value.split(" ").map(Number);
    return [count / elapsedSeconds, ((preciseCpuSeconds(server.pids) - cpuBefore) * 1e6) / count];
  };
}

/** kvd's users are managed through the v2 API. */
async function enableAuth(server: Server): Promise<void> {
  const [key, end] = ["/bench/", "/bench0"].map(btoa);
  const steps: [path: string, body: object][] =
    server.program === "etcd3"
      ? [
          ["/v3/auth/user/add", { name: "root", password: "root" }],
          ["/v3/auth/user/grant", { user: "root", role: "root" }],
          ["/v3/auth/role/add", { name: USER }],
          ["/v3/auth/role/grant", { name: USER, perm: { permType: "READWRITE", key, range_end: end } }],
          ["/v3/auth/user/add", { name: USER, password: USER }],
          ["/v3/auth/user/grant", { user: USER, role: USER }],
          ["/v3/auth/enable", {}],
        ]
      : [
          ["/v2/auth/users/root", { user: "root", password: "root" }],
          [
            `/v2/auth/roles/${USER}`,
            { role: USER, permissions: { kv: { read: ["/bench/*"], write: ["/bench/*"] } } },
          ],
          [`/v2/auth/users/${USER}`, { user: USER, password: USER, roles: [USER] }],
          ["/v2/auth/enable", {}],
        ];
  const url = await server.url();
  for (const [path, body] of steps) {
    const method = server.program === "etcd3" ? "POST" : "PUT";
    const response = await fetch(url + path, { method, body: JSON.stringify(body) });
    if (!response.ok) throw new Error(`${path}: ${await response.text()}`);
  }
}
