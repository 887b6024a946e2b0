// Runs Traefik with its etcd provider, as a user who may only read its configuration.

import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "vitest";
import { freePorts, nextHost } from "../../../../../testing/harness/addresses.ts";
import { isInstalled, outputOf } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import type { ClientFiles } from "../../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";

const SLOW = { timeoutMs: 90_000 };
const ROUTERS = "traefik/http/routers";

/** The status of Traefik's noop service, which needs no backend. */
const ROUTED = 418;

test.runIf(isInstalled("traefik", ["version"]) && isInstalled("etcdctl", ["--help"]))(
  "Traefik follows v3 writes, kvctl apply and kvctl rm --recursive through restarts",
  { timeout: 400_000 },
  async () => {
    await using cluster = await SecureCluster.start();
    const user = await cluster.addUser("traefik", { read: ["/~relative/traefik*"] });
    const { ca, cert, key } = cluster.root;
    const flags = [`--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`];
    let attempt = 0;
    const put = (name: string, value: string) => {
      const send = () =>
        outputOf(
          "etcdctl",
          [...flags, `--endpoints=${cluster.endpoints[attempt++ % 3]}`, "put", name, value],
          { ETCDCTL_API: "3" },
        );
      return until(`a put of ${name}`, send, SLOW);
    };
    const putRouter = async (name: string) => {
      await put(`${ROUTERS}/${name}/service`, "noop@internal");
      await put(`${ROUTERS}/${name}/rule`, `Path("/${name}")`);
    };

    await putRouter("permanent");
    const address = await freeAddress();
    await using traefik = startTraefik(cluster, user, address, "traefik");
    const responds = (path: string, expected: number) => {
      const probe = async () => {
        const { status } = await fetch(`http://${address}/${path}`, { method: "HEAD" });
        if (status !== expected) throw new Error(traefik.output.slice(-4_000));
        return true;
      };
      return until(`status ${expected} for /${path}`, probe, SLOW);
    };

    async function changeRouters(): Promise<void> {
      await putRouter("written");
      await responds("written", ROUTED);

      const file = join(cluster.dir, "router.json");
      await writeFile(file, JSON.stringify({ service: "noop@internal", rule: 'Path("/applied")' }));
      await cluster.kvctl("apply", `/~relative/${ROUTERS}/written`, "--file", file);
      await responds("applied", ROUTED);
      await responds("written", 404);

      await cluster.kvctl("rm", "--recursive", "--yes", `/~relative/${ROUTERS}/written`);
      await responds("applied", 404);
      await responds("permanent", ROUTED);
    }
    await changeRouters();
    await cluster.killLeader(changeRouters);
    await cluster.rollingRestart();
    await changeRouters();

    await using outsider = startTraefik(cluster, user, await freeAddress(), "other");
    await until("a denial", () => outsider.output.includes("permission denied") || null, SLOW);
  },
);

async function freeAddress(): Promise<string> {
  const host = nextHost();
  const [port] = await freePorts(host, 1);
  return `${host}:${port}`;
}

function startTraefik(
  cluster: SecureCluster,
  user: ClientFiles,
  address: string,
  rootKey: string,
): ServerProcess {
  const flags = Object.entries({
    "global.checkNewVersion": "false",
    "global.sendAnonymousUsage": "false",
    "entryPoints.web.address": address,
    "providers.providersThrottleDuration": "100ms",
    "providers.etcd.endpoints": cluster.endpoints.map((url) => new URL(url).host).join(","),
    "providers.etcd.rootKey": rootKey,
    "providers.etcd.tls.ca": user.ca,
    "providers.etcd.tls.cert": user.cert,
    "providers.etcd.tls.key": user.key,
  }).map(([name, value]) => `--${name}=${value}`);
  return new ServerProcess(flags, { command: ["traefik"], cwd: cluster.dir });
}
