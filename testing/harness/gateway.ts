// Starts etcd 3 clusters and gateways in front of them.

import { initialCluster, IS_PUBLISHED, newMember } from "./member.ts";
import type { Member } from "./member.ts";
import { freePorts, nextHost } from "./addresses.ts";
import { ServerProcess } from "./server-process.ts";

/** A gateway process whose address stays the same across restarts. */
export class TestGateway implements AsyncDisposable {
  readonly clientUrl: string;
  readonly #flags: readonly string[];
  #process: ServerProcess | null = null;

  private constructor(clientUrl: string, flags: readonly string[]) {
    this.clientUrl = clientUrl;
    this.#flags = flags;
  }

  /** Creates a gateway without starting it. */
  static async at(endpoints: readonly string[], extraFlags: readonly string[] = []): Promise<TestGateway> {
    const host = nextHost();
    const [port] = await freePorts(host, 1);
    const url = `http://${host}:${port}`;
    const own = [
      "--gateway",
      endpoints.join(","),
      "--listen-client-urls",
      url,
      "--advertise-client-urls",
      url,
    ];
    return new TestGateway(url, [...own, ...extraFlags]);
  }

  get process(): ServerProcess {
    if (this.#process === null) throw new Error("the gateway was never started");
    return this.#process;
  }

  spawn(env: Readonly<Record<string, string>> = {}): ServerProcess {
    this.#process = new ServerProcess(this.#flags, { env });
    return this.#process;
  }

  /** Starts the gateway and waits until it serves. */
  async start(): Promise<this> {
    await this.spawn().logged(/serving the v3 keys of etcd/);
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#process?.[Symbol.asyncDispose]();
  }
}

/** Calls a method of etcd's v3 API, such as `kv/put`, through its JSON gateway. */
export async function callV3(
  { clientUrl }: Member,
  method: string,
  body: object,
): Promise<Record<string, unknown>> {
  const response = await fetch(`${clientUrl}/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
  const text = await response.text();
  if (!response.ok) throw new Error(`${method} failed: ${text}`);
  return JSON.parse(text);
}

/** Returns the sum of the samples of an etcd metric whose name and labels match `pattern`. */
export async function etcdMetric({ clientUrl }: Member, pattern: RegExp): Promise<number> {
  const lines = (await (await fetch(`${clientUrl}/metrics`)).text()).split("\n");
  const samples = lines.filter((line) => !line.startsWith("#") && pattern.test(line));
  if (samples.length === 0) throw new Error(`etcd has no metric that matches ${pattern}`);
  return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
}

/** Starts an etcd 3 cluster and waits until it serves. Every member gets `extraFlags`. */
export async function startEtcd(size = 1, extraFlags: readonly string[] = []): Promise<readonly Member[]> {
  const members: Member[] = [];
  for (let i = 1; i <= size; i++) members.push(await newMember(`e${i}`, ["etcd"]));
  const flags = [...initialCluster(members), ...extraFlags];
  try {
    await Promise.all(members.map((member) => member.spawn(flags).logged(IS_PUBLISHED)));
  } catch (error) {
    await Promise.all(members.map((member) => member[Symbol.asyncDispose]()));
    throw error;
  }
  return members;
}
