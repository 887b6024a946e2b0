// Runs unmodified Vault servers in HA mode on a secure cluster, as a user that can reach only Vault's own keys.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFailed, test } from "vitest";
import { freePorts, nextHost } from "../../../../../testing/harness/addresses.ts";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";

const PATIENT = { timeoutMs: 120_000 };
const PASSWORD = "staple";

/** As files, `app` is also the directory of `app/db`, and `_x` would be hidden. */
const SECRETS = ["app", "app/db", "_x"];

interface Server {
  readonly url: string;
  readonly process: ServerProcess;
}

test.skipIf(!isInstalled("vault"))(
  "keeps Vault's secrets through failovers, a rolling restart, an undo and a restore",
  { timeout: 600_000 },
  async () => {
    await using cluster = await SecureCluster.start();
    await using vault = await Vault.on(cluster);
    await vault.addServer();
    await vault.addServer();
    const directory = await vault.mountSecrets();
    await writeSecrets(vault, "first");

    await cluster.killLeader(async () => {
      await expectSecrets(vault, "first");
      await writeSecrets(vault, "second");
    });
    await cluster.rollingRestart();
    await expectSecrets(vault, "second");

    // The standby has waited for the lock through both faults, and gets it when the active server's lease expires.
    await vault.kill(await vault.active());
    await expectSecrets(vault, "second");

    for (const name of SECRETS) {
      await vault.call("DELETE", `secret/${name}`);
      expect(await vault.call("GET", `secret/${name}`)).toStrictEqual({ errors: [] });
      await cluster.kvctl("undo", directory, "--yes");
      await expectSecrets(vault, "second");
    }

    // The backup contains the lock of the killed server, which must expire in the new cluster.
    const backups = join(cluster.dir, "backups");
    await cluster.kvctl("backup", "--to", backups);
    await writeSecrets(vault, "after the backup");
    await vault.kill(await vault.active());
    await cluster.restore(backups);
    await vault.addServer();
    await expectSecrets(vault, "second");
  },
);

async function writeSecrets(vault: Vault, version: string): Promise<void> {
  for (const name of SECRETS) await vault.call("PUT", `secret/${name}`, { name, version });
}

async function expectSecrets(vault: Vault, version: string): Promise<void> {
  for (const name of SECRETS) {
    expect(await vault.call("GET", `secret/${name}`)).toMatchObject({ data: { name, version } });
  }
  expect(await vault.call("LIST", "secret/")).toMatchObject({ data: { keys: ["_x", "app", "app/"] } });
}

/** The servers of one Vault cluster, and a client of their API. */
class Vault implements AsyncDisposable {
  readonly #dir: string;
  readonly #storage: object;
  readonly #servers = new Set<Server>();
  #credentials: { readonly keys: readonly string[]; readonly root_token: string } | null = null;

  private constructor(dir: string, storage: object) {
    this.#dir = dir;
    this.#storage = storage;
  }

  /** Creates Vault's user. No server runs yet. */
  static async on(cluster: SecureCluster): Promise<Vault> {
    const user = await cluster.addUser("vault", { readwrite: ["/vault/*"], password: PASSWORD });
    return new Vault(cluster.dir, {
      address: cluster.endpoints.join(","),
      ha_enabled: "true",
      username: "vault",
      password: PASSWORD,
      tls_ca_file: user.ca,
      tls_cert_file: user.cert,
      tls_key_file: user.key,
      // Vault exits if its first request times out. The default of 5 s is too short for a loaded machine.
      request_timeout: "30s",
    });
  }

  /** Starts and unseals a server. The first server initializes the storage. */
  async addServer(): Promise<void> {
    const host = nextHost();
    const [apiPort, clusterPort] = await freePorts(host, 2);
    const [address, clusterAddress] = [`${host}:${apiPort}`, `${host}:${clusterPort}`];
    const url = `http://${address}`;
    const config = {
      storage: { etcd: this.#storage },
      listener: { tcp: { address, cluster_address: clusterAddress, tls_disable: true } },
      api_addr: url,
      cluster_addr: `https://${clusterAddress}`,
      disable_mlock: true,
      // Makes every read reach the storage.
      disable_cache: true,
    };
    const file = join(this.#dir, `vault-${apiPort}.json`);
    await writeFile(file, JSON.stringify(config));
    const child = new ServerProcess([`-config=${file}`], { command: ["vault", "server"] });
    this.#servers.add({ url, process: child });
    onTestFailed(() => void process.stderr.write(`--- ${url}\n${child.log.slice(-4_000)}\n`));

    await until("Vault to listen", () => this.#send(url, "GET", "sys/seal-status"), PATIENT);
    this.#credentials ??= await this.#send(url, "PUT", "sys/init", { secret_shares: 1, secret_threshold: 1 });
    const key = this.#credentials?.keys[0];
    await until("Vault to unseal", () => this.#send(url, "PUT", "sys/unseal", { key }), PATIENT);
  }

  /** Mounts version 1 of the KV engine, which stores each secret under its own name, and returns its directory. */
  mountSecrets(): Promise<string> {
    const mount = async (): Promise<string | null> => {
      const { url } = await this.active();
      const mounts = await this.#send<Record<string, { uuid: string }>>(url, "GET", "sys/mounts");
      if (mounts["secret/"] !== undefined) return `/vault/logical/${mounts["secret/"].uuid}`;
      await this.#send(url, "POST", "sys/mounts/secret", { type: "kv" });
      return null;
    };
    return until("the mount", mount, PATIENT);
  }

  /** Waits until a server is active, and returns it. */
  active(): Promise<Server> {
    const find = async (): Promise<Server | null> => {
      for (const server of this.#servers) {
        const response = await fetch(`${server.url}/v1/sys/health`, { method: "HEAD" });
        if (response.status === 200) return server;
      }
      await delay(200);
      return null;
    };
    return until("an active server", find, PATIENT);
  }

  /** Sends a request to the active server. Repeats it after an error, because requests can fail in an election. */
  call(method: string, path: string, body?: object): Promise<unknown> {
    const attempt = async () => this.#send((await this.active()).url, method, path, body);
    return until(`${method} ${path}`, attempt, PATIENT);
  }

  /** Kills a server with SIGKILL, so that it does not release its lock. */
  async kill(server: Server): Promise<void> {
    this.#servers.delete(server);
    await server.process.kill("SIGKILL");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const server of this.#servers) await this.kill(server);
  }

  /** Returns the body of a response. Throws on any error except for a missing secret. */
  async #send<T>(url: string, method: string, path: string, body?: object): Promise<T> {
    const headers = { "x-vault-token": this.#credentials?.root_token ?? "" };
    const response = await fetch(`${url}/v1/${path}`, { method, headers, body: JSON.stringify(body) });
    const content = await response.text();
    const isMissing = response.status === 404 && content.startsWith('{"errors":[]}');
    if (!response.ok && !isMissing) throw new Error(`${method} ${path}: ${response.status} ${content}`);
    return JSON.parse(content || "{}") as T;
  }
}
