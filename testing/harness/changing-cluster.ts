// A cluster of two members and a proxy that serve http and https, and can be restarted with different flags.
// It has production timeouts, because its tests send requests during the election after each restart.

import { once } from "node:events";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, nextHost } from "./addresses.ts";
import { makeCa, makeCertificate } from "./certificates.ts";
import type { CertificateFiles } from "./certificates.ts";
import { initialCluster, IS_PUBLISHED, Member } from "./member.ts";
import type { ServerProcess } from "./server-process.ts";
import { until } from "./until.ts";

/** The root user, for runs with authentication enabled. */
export const ROOT = { name: "root", password: "root: of all" };

/** The settings that vary between restarts. */
export interface ServerKind {
  readonly engine: string;
  /** Whether the https listeners require mTLS. */
  readonly requiresClientCert: boolean;
}

/** Values by key. A value with a TTL has the suffix ` (ttl)`, and an in-order key name is replaced by `N`. */
export type Tree = Readonly<Record<string, string>>;

interface TreeNode {
  readonly key: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly ttl?: number;
  readonly nodes?: readonly TreeNode[];
  readonly modifiedIndex: number;
}

/** A member or the proxy, with its client URLs. */
interface Endpoint {
  readonly server: Member;
  readonly http: string;
  readonly https: string;
}

/** The cluster. Disposing of it stops the processes and deletes their data. */
export class ChangingCluster implements AsyncDisposable {
  /** The CA and client certificate for https requests. */
  readonly files: { readonly ca: string; readonly own: CertificateFiles };
  readonly #dir: string;
  readonly #members: readonly [Endpoint, Endpoint];
  readonly #proxy: Endpoint;
  /** The running proxy process. */
  #running: ServerProcess | null = null;
  #leader = 0;

  private constructor(
    dir: string,
    files: ChangingCluster["files"],
    endpoints: readonly [Endpoint, Endpoint, Endpoint],
  ) {
    this.#dir = dir;
    this.files = files;
    this.#members = [endpoints[0], endpoints[1]];
    this.#proxy = endpoints[2];
  }

  /** Starts the members and waits until they serve. */
  static async start(kind: ServerKind): Promise<ChangingCluster> {
    const dir = await mkdtemp(join(tmpdir(), "kvd-test-"));
    const host = nextHost();
    const ca = makeCa(dir, "ca");
    const own = makeCertificate(dir, "own", { ca, host });
    const ports = (await freePorts(host, 9)).values();
    const endpoint = async (name: string): Promise<Endpoint> => {
      const [http, https, peer] = ["http", "https", "http"].map(
        (scheme) => `${scheme}://${host}:${ports.next().value}`,
      ) as [string, string, string];
      const options = { name, dir: join(dir, name), clientUrl: http, peerUrl: peer };
      await mkdir(options.dir);
      return { server: new Member({ ...options, timeouts: "production" }), http, https };
    };
    const endpoints = [await endpoint("m1"), await endpoint("m2"), await endpoint("proxy")] as const;
    const cluster = new ChangingCluster(dir, { ca: ca.cert, own }, endpoints);
    try {
      for (const member of cluster.#members) cluster.#spawn(member, kind);
      await cluster.published();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Kills and restarts the members. Resolves when they listen, before a leader is elected. */
  async restart(kind: ServerKind): Promise<void> {
    await Promise.all(this.#members.map(({ server }) => server.crash()));
    for (const member of this.#members) this.#spawn(member, kind);
    for (const { https } of this.#members) await until("a listener", () => isListening(https));
  }

  /** Waits until the members have a leader and serve requests. */
  async published(): Promise<void> {
    for (const { server } of this.#members) await server.process.logged(IS_PUBLISHED);
  }

  /** Waits until the members serve, then restarts the proxy. */
  async serve(kind: ServerKind): Promise<void> {
    await this.published();
    const { name } = (await this.api("GET", "/v2/members/leader")) as { readonly name: string };
    this.#leader = this.#members.findIndex(({ server }) => server.name === name);
    await this.#running?.[Symbol.asyncDispose]();
    this.#running = this.#spawn(this.#proxy, kind, ["--proxy=on"]);
    await this.#running.logged(/proxy: listening for client requests on https/);
  }

  /** Returns a client URL. While there is no leader, "leader" is an arbitrary member. */
  url(route: "leader" | "follower" | "proxy", scheme: "http" | "https"): string {
    if (route === "proxy") return this.#proxy[scheme];
    const n = route === "leader" ? this.#leader : 1 - this.#leader;
    return (this.#members[n] ?? this.#proxy)[scheme];
  }

  /**
   * Sends a request as root to one member and returns the parsed response.
   *
   * @throws {Error} if the status is not 2xx.
   */
  async api(method: string, path: string, body?: unknown, { http } = this.#members[0]): Promise<unknown> {
    const isForm = body === undefined || body instanceof URLSearchParams;
    const response = await fetch(`${http}${path}`, {
      method,
      headers: { authorization: `Basic ${Buffer.from(`${ROOT.name}:${ROOT.password}`).toString("base64")}` },
      body: isForm ? (body ?? null) : JSON.stringify(body),
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    const output = await response.text();
    if (!response.ok) throw new Error(`${method} ${path} returned ${response.status}: ${output}`);
    return output === "" ? null : JSON.parse(output);
  }

  /** Sets a key as root and returns its modified index. */
  async put(key: string, value: string): Promise<number> {
    const { node } = (await this.api("PUT", pathOf(key), new URLSearchParams({ value }))) as Event;
    return node.modifiedIndex;
  }

  /** Returns each member's keys under `dir`, including the `_hidden` key. */
  trees(dir: string): Promise<readonly Tree[]> {
    const read = async (member: Endpoint): Promise<Tree> => {
      const shown = (await this.api(
        "GET",
        `${pathOf(dir)}?recursive=true&quorum=true`,
        undefined,
        member,
      )) as Event;
      const hidden = (await this.api("GET", pathOf(`${dir}/_hidden`), undefined, member)) as Event;
      return Object.fromEntries([...filesOf(shown.node), ...filesOf(hidden.node)]);
    };
    return Promise.all(this.#members.map(read));
  }

  #spawn(endpoint: Endpoint, kind: ServerKind, more: readonly string[] = []): ServerProcess {
    const { cert, key } = this.files.own;
    const { ca } = this.files;
    return endpoint.server.spawn([
      ...initialCluster(this.#members.map(({ server }) => server)),
      `--http-engine=${kind.engine}`,
      `--listen-client-urls=${endpoint.http},${endpoint.https}`,
      `--advertise-client-urls=${kind.requiresClientCert ? endpoint.https : endpoint.http}`,
      `--cert-file=${cert}`,
      `--key-file=${key}`,
      ...(kind.requiresClientCert ? ["--client-cert-auth", `--trusted-ca-file=${ca}`] : []),
      // The proxy uses the peer certificate to connect to the members.
      `--peer-cert-file=${cert}`,
      `--peer-key-file=${key}`,
      `--peer-trusted-ca-file=${ca}`,
      "--peer-client-cert-auth=false",
      ...more,
    ]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { server } of [...this.#members, this.#proxy]) await server[Symbol.asyncDispose]();
    await rm(this.#dir, { recursive: true, force: true });
  }
}

/** Allows for a restart on a busy machine. */
const TIMEOUT_MS = 60_000;

interface Event {
  readonly node: TreeNode;
}

function pathOf(key: string): string {
  return `/v2/keys${key.split("/").map(encodeURIComponent).join("/")}`;
}

function filesOf({
  key,
  value,
  ttl,
  nodes = [],
  dir = false,
}: TreeNode): readonly (readonly [string, string])[] {
  if (dir) return nodes.flatMap(filesOf);
  return [[key.replace(/\/\d{20}$/, "/N"), `${value}${ttl === undefined ? "" : " (ttl)"}`]];
}

async function isListening(url: string): Promise<true> {
  const { hostname, port } = new URL(url);
  const socket = connect({ host: hostname, port: Number(port) });
  try {
    await once(socket, "connect");
    return true;
  } finally {
    socket.destroy();
  }
}
