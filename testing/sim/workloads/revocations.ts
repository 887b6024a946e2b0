// Revokes permissions during the faults, and then writes with them through the client handler of every member. It checks
// that no such write takes effect. Users log in by certificate, because bcrypt runs outside the simulated clock.

import type { HttpHandler } from "@kv/rafthttp/http";
import type { Request } from "../../../packages/server/src/entries/v2/request.ts";
import { fakeRequest } from "../../../packages/server/test/support/http/fake-request.ts";
import type { EtcdServer } from "../../../packages/server/src/server.ts";
import { simulatedClientHandler } from "../client-port.ts";
import type { SimCluster } from "../cluster.ts";
import { isLifecycleSeed } from "../lifecycle-plan.ts";
import type { Machine } from "../machine.ts";
import type { RandomStream } from "../shared.ts";
import { Clients } from "./clients.ts";
import { requestOf } from "./context.ts";

const INTERVAL_MS = 500;
/** A fault that starts within this time finds all members with the permission. */
const GRANTED_MS = 1_500;
const TIMEOUT_MS = 10_000;

/** A way to write under a name: the feature level from which a revocation is final for it, and its request. */
type Write = (name: string) => { level: number; line: string; body?: object };

const KEY_WRITES: readonly [Write, ...Write[]] = [
  (name) => ({ level: 3, line: `PUT /v2/keys/access/${name}?value=${name}` }),
  (name) => ({ level: 3, line: `PUT /v2/keys/access/${name}?value=${name}&prevExist=false` }),
  (name) => ({ level: 3, line: `PUT /kv/raw/access/${name}`, body: { name } }),
  (name) => ({
    level: 3,
    line: "POST /kv/txn",
    body: { writes: [{ op: "set", key: `/access/${name}`, value: name }] },
  }),
  (name) => ({
    level: 3,
    line: "POST /v3/kv/put",
    body: { key: btoa(`/access/${name}`), value: btoa(name) },
  }),
];
const ROLE_WRITE: Write = (name) => ({ level: 0, line: `PUT /v2/auth/roles/${name}`, body: { role: name } });

const put = (path: string, value: unknown): Request => requestOf("PUT", path, { val: JSON.stringify(value) });

/** Whether a seed enables authentication and runs this workload. */
export function isRevocationSeed(seed: number): boolean {
  return seed % 11 === 10 && !isLifecycleSeed(seed);
}

/** One user per interval, until the plan ends. */
export class Revocations {
  readonly #cluster: SimCluster;
  readonly #random: RandomStream;
  readonly #handlers = new WeakMap<EtcdServer, HttpHandler>();
  readonly #rounds: Promise<void>[] = [];
  /** The names that were written after a revocation had returned. */
  readonly #late: string[] = [];

  constructor(cluster: SimCluster) {
    const { world, shape } = cluster;
    this.#cluster = cluster;
    this.#random = world.random("revocations");
    for (let i = 1; i * INTERVAL_MS < shape.planEndMs; i++)
      world.at(i * INTERVAL_MS, () => void this.#rounds.push(this.#round(`user${i}`)));
  }

  /** Waits until every write has returned or timed out. */
  async settle(): Promise<void> {
    await Promise.all(this.#rounds);
  }

  /** All members must have converged. */
  check(): void {
    const { server } = this.#cluster.mostAdvanced()!;
    for (const name of this.#late)
      if ((server.peek(`/1/access/${name}`) ?? server.peek(`/2/roles/${name}`)) !== null)
        this.#cluster.world.violate("revoked-write", `${name} was written after the revocation`);
  }

  async #round(user: string): Promise<void> {
    const { world } = this.#cluster;
    const isAdmin = this.#random.chance(0.3);
    const writes: typeof KEY_WRITES = isAdmin ? [...KEY_WRITES, ROLE_WRITE, ROLE_WRITE] : KEY_WRITES;
    const [userPath, rolePath] = [`/2/users/${user}`, `/2/roles/${user}`];
    const grants = [
      put("/2/enabled", true),
      put(rolePath, { role: user, permissions: { kv: { write: ["/access/*"] } } }),
      put(userPath, { user, roles: [isAdmin ? "root" : user] }),
    ];
    for (const grant of grants) if (!(await this.#commit(grant))) return;
    void this.#send(
      this.#cluster.machine(this.#random.below(60)),
      user,
      this.#random.pick(writes)(`${user}-early`),
    );
    await world.sleep(GRANTED_MS);

    const revocation = this.#random.pick([
      requestOf("DELETE", userPath),
      put(userPath, { user, roles: [] }),
      ...(isAdmin ? [] : [requestOf("DELETE", rolePath), put(rolePath, { role: user })]),
    ]);
    if (!(await this.#commit(revocation))) return;
    const sent = this.#cluster.members.map(async (machine) => {
      const name = `${user}-late-${machine.name}`;
      const write = this.#random.pick(writes)(name);
      const server = machine.running?.server;
      // A member that has yet to see authentication enabled does not authorize at all.
      if (server?.peek("/2/enabled") !== "true" || server.featureLevel < write.level) return;
      if (grants.some(({ path, val }) => path === revocation.path && server.peek(path) === val))
        world.count("revokedWriteAtLaggingMember");
      this.#late.push(name);
      await this.#send(machine, user, write);
    });
    await Promise.all(sent);
  }

  async #commit(request: Request): Promise<boolean> {
    const { kind } = await new Clients(this.#cluster).call(
      this.#cluster.machine("leader"),
      { timeoutMs: INTERVAL_MS },
      (server, context) => server.do(request, context),
    );
    return kind === "ok";
  }

  async #send(machine: Machine, commonName: string, { line, body }: ReturnType<Write>): Promise<void> {
    const [method = "", url = ""] = line.split(" ");
    await new Clients(this.#cluster).call(machine, { timeoutMs: TIMEOUT_MS }, async (server, { signal }) => {
      const handler = this.#handlers.get(server) ?? simulatedClientHandler(server, { clientCertUser: true });
      this.#handlers.set(server, handler);
      const request = fakeRequest(method, url, { signal, ...(body && { body: JSON.stringify(body) }) });
      const { status } = await handler({ ...request, remote: { ...request.remote, commonName } });
      if (status < 300) this.#cluster.world.count("permittedWrite");
    });
  }
}
