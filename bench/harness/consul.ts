// Starts Consul servers that fsync their raft log and use only loopback addresses.

import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { getJson } from "../../testing/harness/keys.ts";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { pinned } from "./pinned.ts";
import { commandOf } from "./programs.ts";
import type { Cluster, ServerMember, ServerOptions } from "./server.ts";
import { newTlsListener } from "./tls-listener.ts";

const CONFIG = {
  server: true,
  disable_update_check: true,
  log_level: "warn",
  // Gives Consul the same 1 s election timeout as kvd and etcd. Its default multiplier is 5.
  performance: { raft_multiplier: 1 },
  // All connections of the load generator come from one address.
  limits: { http_max_conns_per_client: 0 },
  retry_interval: "200ms",
};

/**
 * Starts a cluster, which `stack` stops, and waits until every member serves linearizable reads. A single member
 * can also serve DNS at `dns`.
 */
export async function startConsul(
  stack: AsyncDisposableStack,
  options: ServerOptions,
  dns?: { readonly host: string; readonly port: number },
): Promise<Cluster> {
  const dir = await mkdtemp(join(tmpdir(), "kv-bench-consul-"));
  stack.defer(() => rm(dir, { recursive: true, force: true }));
  const command = pinned(options.cpus, commandOf(options.commands.consul));
  const members: ServerMember[] = [];
  const gossipAddresses: string[] = [];
  for (let n = 1; n <= options.members; n++) {
    const host = nextHost();
    const [http, server, gossip] = await freePorts(host, 3);
    const tls = options.hasTls ? await newTlsListener(stack) : null;
    const config = {
      ...CONFIG,
      node_name: `m${n}`,
      data_dir: join(dir, `m${n}`),
      bootstrap_expect: options.members,
      retry_join: gossipAddresses,
      bind_addr: host,
      client_addr: host,
      ports: {
        http,
        https: Number(tls?.url.port ?? -1),
        server,
        serf_lan: gossip,
        serf_wan: -1,
        dns: dns?.port ?? -1,
      },
      addresses: { https: tls?.url.hostname, dns: dns?.host },
      ...(tls === null ? {} : { cert_file: tls.cert, key_file: tls.key }),
    };
    const file = join(dir, `m${n}.json`);
    await writeFile(file, JSON.stringify(config));
    gossipAddresses.push(`${host}:${gossip}`);
    const process = stack.use(new ServerProcess(["agent", `-config-file=${file}`], { command }));
    const url = `http://${host}:${http}`;
    members.push({ process, url, loadUrl: tls?.url.origin ?? url });
  }
  for (const { process, url } of members) {
    await until("Consul", () => getJson(`${url}/v1/catalog/nodes?consistent`)).catch((cause: unknown) => {
      throw new Error(`Consul did not start:\n${process.output}${process.log}`, { cause });
    });
  }
  return { members, isLeader };
}

async function isLeader(url: string): Promise<boolean> {
  return (await getJson<string>(`${url}/v1/status/leader`)).startsWith(`${new URL(url).hostname}:`);
}
