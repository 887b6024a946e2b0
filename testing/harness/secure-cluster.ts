// Runs three members as the manual sets them up: from `kvctl cluster init`, at level 4, with mTLS on both ports
// and authentication enabled. The table of operations and the tests of third-party programs use it.

import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { freePorts, nextHost } from "./addresses.ts";
import type { CertificateFiles } from "./certificates.ts";
import { kvctl } from "./kvctl.ts";
import { IS_PUBLISHED, Member, type TimeoutOptions } from "./member.ts";
import type { Command } from "./server-process.ts";
import { until } from "./until.ts";
import { SMALL_LOG, wrapLog } from "./wrap-log.ts";

const NAMES = ["a", "b", "c"];

/** Root's password in every test cluster. */
export const ROOT_PASSWORD = "correct-horse";

/** CI restarts only the first endpoint, which most clients prefer. The long tier restarts every member. */
const RESTART_COUNT = process.env["KV_CASES"] === "long" ? NAMES.length : 1;

/** Allows for several elections on a loaded machine. */
const RECOVERY = { timeoutMs: 120_000 };

/** The paths of a client's certificate and key, and of the CA certificate that verifies the members. */
export interface ClientFiles extends CertificateFiles {
  readonly ca: string;
}

/** Options for `SecureCluster.addUser`. */
export interface UserOptions {
  /** The patterns that the user may read and write, such as `/vault/*`. */
  readonly readwrite?: readonly string[];
  /** The patterns that the user may only read. */
  readonly read?: readonly string[];
  /** If set, the certificate's CN names no user, so the client has to log in with this password. */
  readonly password?: string;
}

/** Top-level settings of kvd.yaml. `null` removes one. */
export type Settings = Readonly<Record<string, string | number | boolean | null>>;

/** Options for `SecureCluster.start`. */
interface Options extends TimeoutOptions {
  /** The kvd of the first start. Default: the program under test. */
  readonly command?: Command | undefined;
  /** Returns a member's settings. Default: a small change log, which `start` then wraps. */
  readonly settingsOf?: (member: Member) => Settings | Promise<Settings>;
}

/** What a third-party program needs from a cluster. */
export type ProgramStore = Pick<SecureCluster, "dir" | "endpoints" | "addUser">;

/** A running cluster. Disposing of it kills the members and deletes `dir`. */
export class SecureCluster implements AsyncDisposable {
  /** Holds the certificates and the members' folders. Tests may put their own files there. */
  readonly dir: string;
  readonly members: readonly Member[];

  private constructor(dir: string, members: readonly Member[]) {
    this.dir = dir;
    this.members = members;
  }

  /** Starts a cluster, and waits until it is healthy and requires authentication. */
  static async start({ command, settingsOf, timeouts }: Options = {}): Promise<SecureCluster> {
    const hosts = NAMES.map((name) => ({ name, host: nextHost() }));
    const [client, peer] = await freePorts(nextHost(), 2);
    const dir = await mkdtemp(join(tmpdir(), "kvd-secure-"));
    const members = hosts.map(({ name, host }) => {
      const urls = { clientUrl: `https://${host}:${client}`, peerUrl: `https://${host}:${peer}` };
      return new Member({ name, dir: join(dir, name), ...urls, timeouts });
    });
    const cluster = new SecureCluster(dir, members);
    try {
      const ports = [`--client-port=${client}`, `--peer-port=${peer}`];
      const list = hosts.map(({ name, host }) => `${name}=${host}`);
      await cluster.kvctl("cluster", "init", "--dir", dir, ...ports, ...list);
      for (const member of members) {
        const settings = (await settingsOf?.(member)) ?? SMALL_LOG;
        await cluster.configure(member, { "client-cert-user": true, ...settings });
      }
      await cluster.startMembers(members, command);
      await cluster.healthy();
      const passwordFile = join(dir, "root.password");
      await writeFile(passwordFile, ROOT_PASSWORD);
      await cluster.kvctl("auth", "init", "--password-file", passwordFile);
      if (settingsOf === undefined) await cluster.wrapLog();
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** The members' client URLs. */
  get endpoints(): readonly string[] {
    return this.members.map(({ clientUrl }) => clientUrl);
  }

  /** The certificate that logs in as root. */
  get root(): ClientFiles {
    return this.#filesOf("admin");
  }

  /** Runs kvctl as root and returns its output. Throws unless kvctl succeeds. */
  kvctl(...args: readonly string[]): Promise<string> {
    const { ca, cert, key } = this.root;
    return kvctl(this.members, "--ca-file", ca, "--cert-file", cert, "--key-file", key, ...args);
  }

  /** Creates a user with only the given permissions, and returns its client certificate. */
  async addUser(name: string, { readwrite = [], read = [], password }: UserOptions): Promise<ClientFiles> {
    const login = password === undefined ? [name, "--no-password"] : [`${name}:${password}`];
    await this.kvctl("user", "add", ...login);
    await this.kvctl("role", "add", name);
    for (const [permission, patterns] of Object.entries({ readwrite, read })) {
      const paths = patterns.flatMap((pattern) => ["--path", pattern]);
      if (paths.length > 0) await this.kvctl("role", "grant", name, `--${permission}`, ...paths);
    }
    await this.kvctl("user", "grant", name, "--roles", name);
    const subject = password === undefined ? name : `${name}-host`;
    await this.kvctl("tls", "issue", "--dir", this.dir, "--client", subject);
    return this.#filesOf(subject);
  }

  /** Edits a member's kvd.yaml. */
  async configure(member: Member, settings: Settings): Promise<void> {
    const lines = (await readFile(configOf(member), "utf8")).trimEnd().split("\n");
    const kept = lines.filter((line) => !Object.hasOwn(settings, line.split(":")[0] ?? ""));
    const added = Object.entries(settings).flatMap(([name, value]) =>
      value === null ? [] : `${name}: ${value}`,
    );
    await writeFile(configOf(member), [...kept, ...added, ""].join("\n"));
  }

  /** Starts members with their kvd.yaml, and waits until they serve. */
  async startMembers(members: readonly Member[], command?: Command): Promise<void> {
    const started = members.map((member) => member.spawn(["--config-file", configOf(member)], command));
    await Promise.all(started.map((child) => child.logged(IS_PUBLISHED, RECOVERY)));
  }

  /** Writes unrelated keys until the change log has wrapped. */
  async wrapLog(): Promise<void> {
    const { ca, cert, key } = this.root;
    await wrapLog(this.endpoints[0]!, {
      ca: await readFile(ca),
      cert: await readFile(cert),
      key: await readFile(key),
    });
  }

  /** Waits until all members are healthy, and returns the leader. */
  healthy(): Promise<Member> {
    const leader = async (): Promise<Member | null> => {
      const status = await this.kvctl("cluster", "status");
      return this.members.find(({ name }) => new RegExp(`^${name} +\\w+ +leader `, "m").test(status)) ?? null;
    };
    return until("a healthy cluster", leader, RECOVERY);
  }

  /**
   * Kills the leader with SIGKILL, waits for a new leader, and runs `whileDown`. Then restarts the killed member
   * and waits until the cluster is healthy.
   */
  async killLeader(whileDown?: () => Promise<unknown>): Promise<void> {
    const leader = await this.healthy();
    await leader.crash();
    await until("a new leader", () => this.kvctl("ls", "--quorum", "/"), RECOVERY);
    await whileDown?.();
    await this.startMembers([leader]);
    await this.healthy();
  }

  /** Restarts `RESTART_COUNT` members with SIGTERM. After each, waits for a healthy cluster and runs `afterEach`. */
  async rollingRestart(afterEach?: () => Promise<unknown>): Promise<void> {
    for (const member of this.members.slice(0, RESTART_COUNT)) {
      await member.process.kill("SIGTERM");
      await this.startMembers([member]);
      await this.healthy();
      await afterEach?.();
    }
  }

  /** Discards all members' data, and starts a new cluster on the same addresses from a backup. */
  async restore(backup: string): Promise<void> {
    for (const member of this.members) {
      await member.crash();
      await rm(member.dataDir, { recursive: true });
    }
    await this.kvctl("restore", backup, "--data-dir", join(this.dir, "a", "data"));
    await this.startMembers(this.members);
    await this.healthy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.members.map((member) => member[Symbol.asyncDispose]()));
    await rm(this.dir, { recursive: true, force: true });
  }

  #filesOf(name: string): ClientFiles {
    const { dir } = this;
    return { ca: join(dir, "ca.crt"), cert: join(dir, `${name}.crt`), key: join(dir, `${name}.key`) };
  }
}

function configOf(member: Member): string {
  return join(member.dir, "kvd.yaml");
}
