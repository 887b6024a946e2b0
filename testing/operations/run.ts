// One run of a row: its cluster, its applications, and the steps that rows share.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { freePorts } from "../harness/addresses.ts";
import { etcdctl, Etcd3Cluster } from "../harness/etcd3-cluster.ts";
import { kvctl } from "../harness/kvctl.ts";
import type { Member, TimeoutOptions } from "../harness/member.ts";
import { Relay } from "../harness/relay.ts";
import { ROOT_PASSWORD, SecureCluster, type Settings } from "../harness/secure-cluster.ts";
import type { Command } from "../harness/server-process.ts";
import { Application, fill, type Load, type Login, type Write } from "./application.ts";
import { Mix } from "./mix.ts";

/** The server under test. */
export type Server = "kv" | "etcd";

/** Three members with mTLS on both ports, and authentication. */
export type Cluster = SecureCluster | Etcd3Cluster;

/** The parameters that the tests and the benchmark choose differently. */
export interface RunOptions extends Load, TimeoutOptions {
  readonly server: Server;
  /** The amount of data that the cluster holds before the applications start. */
  readonly megabytes: number;
  /** The minimum time for which a member stays killed or cut off. */
  readonly outageMs: number;
  /** Default: the server's own. */
  readonly snapshotCount?: number;
}

/** What a row needs from its cluster. */
interface ClusterOptions {
  /** Routes peer traffic through relays, for `cutOff`. */
  readonly hasRelays?: boolean;
  readonly snapshotCount?: number;
}

/** Options of a row that runs on both servers. */
interface StartOptions extends ClusterOptions {
  /** Adds the mix of writes, in which no call may fail or apply twice on kv. */
  readonly hasMix?: boolean;
}

/** Options that apply only to a cluster of kvd. */
interface KvOptions extends ClusterOptions {
  readonly command?: Command;
  readonly state?: "auto" | "new";
  /** The feature level of the new cluster. Default: that of `kvctl cluster init`. */
  readonly level?: number;
  /** Returns further settings for a member's kvd.yaml. */
  readonly settingsOf?: (member: Member) => Settings | Promise<Settings>;
}

/** The prefix of the data that the cluster holds from the start. */
export const DATA_PREFIX = "/app/data/";

const VALUE_BYTES = 10_000;

/** Disposing of a run kills its processes and deletes its files. */
export class Run implements AsyncDisposable {
  readonly options: RunOptions;
  readonly go: Application;
  readonly kv: Application;
  readonly #stack = new AsyncDisposableStack();
  readonly #relays = new Map<Member, Relay>();
  #cluster: Cluster | null = null;
  #login: Login | null = null;
  #mix: Mix | null = null;
  #discarded = { fromMs: Infinity, throughMs: Infinity };

  constructor(options: RunOptions) {
    const { contenders, ttlSeconds } = options;
    this.options = options;
    this.go = new Application("Go", { contenders, ttlSeconds });
    this.kv = new Application("@kv/client", { contenders, ttlSeconds });
  }

  get cluster(): Cluster {
    if (this.#cluster === null) throw new Error("the row has started no cluster");
    return this.#cluster;
  }

  /** The members, or none before the cluster has started. */
  get members(): readonly Member[] {
    return this.#cluster?.members ?? [];
  }

  /** The login of the user that was added last. */
  get login(): Login {
    if (this.#login === null) throw new Error("the row has added no user");
    return this.#login;
  }

  /** The flags with which kvctl logs in as root. */
  get rootFlags(): readonly string[] {
    const { ca, cert, key } = this.cluster.root;
    return ["--ca-file", ca, "--cert-file", cert, "--key-file", key, "--username", `root:${ROOT_PASSWORD}`];
  }

  /** The applications that are running. */
  get applications(): readonly Application[] {
    return [this.go, this.kv].filter(({ isRunning }) => isRunning);
  }

  /** The mix of writes, or null if the row has none. */
  get mix(): Mix | null {
    return this.#mix;
  }

  /** The number of keys under `DATA_PREFIX`. */
  get dataKeyCount(): number {
    return Math.ceil((this.options.megabytes * 1e6) / VALUE_BYTES);
  }

  /** Starts a cluster of the server under test, and its applications. */
  async start({ hasMix = false, ...options }: StartOptions = {}): Promise<Cluster> {
    const isKv = this.options.server === "kv";
    const cluster = await (isKv ? this.startKvCluster(options) : this.startEtcd(options));
    if (hasMix) {
      const settings = { ...this.login, clientCount: this.options.contenders };
      this.#mix = this.#stack.use(new Mix(isKv ? "@kv/client" : "etcd3", settings));
    }
    const starting = isKv ? this.startApplications(cluster.endpoints) : this.go.start(this.login);
    await Promise.all([starting, this.#mix?.progress()]);
    return cluster;
  }

  /** Starts a cluster from `kvctl cluster init`, and both applications. */
  async startKv(options: KvOptions = {}): Promise<SecureCluster> {
    const cluster = await this.startKvCluster(options);
    await this.startApplications(cluster.endpoints);
    return cluster;
  }

  /** Starts a cluster from `kvctl cluster init`, without applications. */
  async startKvCluster({
    command,
    state = "auto",
    level,
    ...options
  }: KvOptions = {}): Promise<SecureCluster> {
    const settingsOf = async (member: Member) => ({
      "initial-cluster-state": state,
      ...(level !== undefined && { "initial-feature-level": level }),
      ...(await this.#settingsOf(member, options)),
      ...(await options.settingsOf?.(member)),
    });
    const { timeouts } = this.options;
    const cluster = this.#stack.use(await SecureCluster.start({ command, settingsOf, timeouts }));
    await this.#populate(cluster);
    await this.kvctl("mkdir", this.kv.keys);
    return cluster;
  }

  /** Starts both applications on these endpoints. */
  async startApplications(endpoints: readonly string[]): Promise<void> {
    await Promise.all([this.go, this.kv].map((one) => one.start({ ...this.login, endpoints })));
  }

  /** Keeps a resource until the run is disposed of. */
  use<T extends AsyncDisposable>(resource: T): T {
    return this.#stack.use(resource);
  }

  /** Starts a cluster of etcd, without applications. */
  async startEtcd(options: ClusterOptions = {}): Promise<Etcd3Cluster> {
    const settings = new Map<Member, object>();
    const cluster = this.#stack.use(
      await Etcd3Cluster.start(3, {
        timeouts: this.options.timeouts,
        prepare: async (member) => settings.set(member, await this.#settingsOf(member, options)),
        flagsOf: (member) => Object.entries(settings.get(member) ?? {}).map((pair) => `--${pair.join("=")}`),
      }),
    );
    await cluster.etcdctl("auth enable");
    await this.#populate(cluster);
    return cluster;
  }

  /** Starts the application on @kv/client after kvd has replaced etcd. etcd's key ranges apply only to the v3 API. */
  async startKvApplication(): Promise<void> {
    await this.kvctl("role", "grant", this.login.user, "--readwrite", "--path", "/app/*");
    await this.kvctl("mkdir", this.kv.keys);
    await this.kv.start(this.login);
  }

  /** Adds a user that logs in with a password, and may use the applications' keys. */
  async addUser(user: string): Promise<Login> {
    const { dir, endpoints } = this.cluster;
    const [password, passwordFile] = [`${user}-secret`, join(dir, `${user}.password`)];
    await writeFile(passwordFile, password);
    const files = await this.cluster.addUser(user, { readwrite: ["/app/*"], password });
    return (this.#login = { ...files, endpoints, user, passwordFile });
  }

  /** Runs kvctl as root. */
  kvctl(...args: readonly string[]): Promise<string> {
    return kvctl(this.cluster.members, ...this.rootFlags, ...args);
  }

  /** Runs etcdctl as root on one member. */
  etcdctl(member: Member, ...args: readonly string[]): Promise<string> {
    return etcdctl(member.clientUrl, this.cluster.root, ...args);
  }

  /** Waits until every application has written more keys. */
  async progress(): Promise<void> {
    // etcd3 has no default deadline, so all of its clients may wait for a failed member until the row repairs it.
    const mix = this.options.server === "kv" && this.#mix?.isRunning === true ? this.#mix : null;
    await Promise.all([...this.applications, mix].map(async (program) => program?.progress()));
  }

  /** Waits until an outage has lasted long enough, and the applications write despite it. */
  async endureOutage(): Promise<void> {
    await delay(this.options.outageMs);
    await this.progress();
  }

  /** Stops applications gracefully, and starts them with the current login. */
  async restartApplications(applications = this.applications): Promise<void> {
    await Promise.all(
      applications.map(async (application) => {
        await application.stop();
        await application.start(this.login);
      }),
    );
  }

  /** Restarts the Go application with SIGKILL, because its token can make its calls hang in a recovered etcd. */
  async restartAfterEtcdRecovery(): Promise<void> {
    await this.go.kill();
    // Saves the wait for the lock's TTL.
    await this.etcdctl(await this.cluster.healthy(), "del", "--prefix", this.go.lock);
    await this.go.start(this.login);
  }

  /** Drops all peer traffic to and from a member, until the returned function is called. Clients still reach it. */
  cutOff(member: Member): () => void {
    for (const [target, relay] of this.#relays)
      relay.silence(target === member ? undefined : member.process.pid);
    return () => this.#relays.forEach((relay) => relay.heal());
  }

  /** Lets the checks accept the loss of the writes that were in flight between `fromMs` and now. */
  discardWritesSince(fromMs: number): void {
    this.#discarded = { fromMs, throughMs: Date.now() };
  }

  /** Returns the acknowledged writes that the cluster must still have. */
  keptWritesOf({ writes }: Application): readonly Write[] {
    const { fromMs, throughMs } = this.#discarded;
    return writes.filter(({ startMs, endMs }) => endMs < fromMs || startMs > throughMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.go.kill(), this.kv.kill()]);
    await this.#stack.disposeAsync();
  }

  async #settingsOf(member: Member, options: ClusterOptions): Promise<Record<string, string | number>> {
    const { hasRelays = false, snapshotCount = this.options.snapshotCount } = options;
    return {
      ...(snapshotCount !== undefined && { "snapshot-count": snapshotCount }),
      ...(hasRelays && { "listen-peer-urls": await this.#startRelay(member) }),
    };
  }

  /** Starts a relay on a member's advertised peer URL, and returns the URL on which the member must listen. */
  async #startRelay(member: Member): Promise<string> {
    const { port } = new URL(member.peerUrl);
    const url = await unusedUrl("https", member);
    this.#relays.set(member, this.#stack.use(await Relay.to(url, { port: Number(port) })));
    return url;
  }

  async #populate(cluster: Cluster): Promise<void> {
    this.#cluster = cluster;
    await fill(await this.addUser("app"), DATA_PREFIX, this.dataKeyCount, VALUE_BYTES);
  }
}

/** Returns a URL with a free port on a member's host. The member need not be running. */
export async function unusedUrl(scheme: "http" | "https", member: Member): Promise<string> {
  const { hostname, port } = new URL(member.peerUrl);
  const taken = [port, new URL(member.clientUrl).port];
  const free = (await freePorts(hostname, 3)).find((candidate) => !taken.includes(String(candidate)));
  return `${scheme}://${hostname}:${free}`;
}
