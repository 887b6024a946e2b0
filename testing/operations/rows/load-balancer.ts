// The rows in which the applications reach the members only through Traefik, which speaks HTTP/2 to them. Its
// configuration files come from the manual.

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Member } from "../../harness/member.ts";
import { isInstalled } from "../../harness/programs.ts";
import { Relay } from "../../harness/relay.ts";
import type { SecureCluster } from "../../harness/secure-cluster.ts";
import { ServerProcess } from "../../harness/server-process.ts";
import { until } from "../../harness/until.ts";
import { statusOf } from "../checks.ts";
import type { Row } from "../row.ts";
import { unusedUrl, type Run } from "../run.ts";

type Scheme = "http" | "https";

const MANUAL = join(import.meta.dirname, "../../../docs/deploy/load-balancers.md");

/** Keeps Traefik from contacting the internet. */
const OFFLINE = "global: { checkNewVersion: false, sendAnonymousUsage: false }\n";

/** The latency from a member to Traefik. Without it, a call rarely crosses a stopping member's GOAWAY. */
const LATENCY = { delayMs: 100 };

const hasTraefik = (): boolean => isInstalled("traefik", ["version"]);

export const LOAD_BALANCER_ROWS: readonly Row[] = [
  {
    name: "traefik",
    title: "a rolling restart behind Traefik without TLS",
    isAvailable: hasTraefik,
    tolerates: [],
    async perform(run) {
      const urls = new Map<Member, string>();
      // The checks still use the port with mTLS.
      const cluster = await run.startKvCluster({
        async settingsOf(member) {
          urls.set(member, await unusedUrl("http", member));
          return { "listen-client-urls": `${member.clientUrl},${urls.get(member)}` };
        },
      });
      await restartBehindTraefik(run, cluster, "http", (member) => urls.get(member)!);
    },
  },
  {
    name: "traefik-tls",
    title: "a rolling restart behind Traefik with TLS",
    isAvailable: hasTraefik,
    tolerates: [],
    async perform(run) {
      const cluster = await run.startKvCluster({ settingsOf: () => ({ "replace-etcd3": true }) });
      await restartBehindTraefik(run, cluster, "https", ({ clientUrl }) => clientUrl);
    },
  },
];

/** Starts Traefik and the applications, and restarts every member with SIGTERM, beginning with the leader. */
async function restartBehindTraefik(
  run: Run,
  cluster: SecureCluster,
  scheme: Scheme,
  urlOf: (member: Member) => string,
): Promise<void> {
  const relays = new Map<Member, Relay>();
  for (const member of cluster.members) {
    const port = Number(new URL(await unusedUrl(scheme, member)).port);
    relays.set(member, run.use(await Relay.to(urlOf(member), { ...LATENCY, port })));
  }
  const hosts = [...relays.values()].map(({ url }) => new URL(url).host);
  await run.startApplications([await startTraefik(run, scheme, hosts)]);

  for (const member of new Set([await cluster.healthy(), ...cluster.members])) {
    // Traefik retries only if it cannot connect, so the relay must refuse connections while its member does. A member
    // closes its port before it drains.
    const relay = relays.get(member)!;
    relay.stopListening();
    assert.deepEqual(await member.process.kill("SIGTERM"), { code: null, signal: "SIGTERM" });
    await run.progress();
    const started = cluster.startMembers([member]);
    const listening = member.process.logged(new RegExp(`listening for client requests on ${scheme}:`));
    await Promise.all([started, listening.then(() => relay.listenAgain())]);
    await cluster.healthy();
  }
}

/** Starts Traefik on the first member's host, whose certificate it presents. Returns its URL once it forwards. */
async function startTraefik(run: Run, scheme: Scheme, hosts: readonly string[]): Promise<string> {
  const first = run.cluster.members[0]!;
  const { ca, cert, key } = run.login;
  const url = await unusedUrl(scheme, first);
  const values = new Map([
    ...hosts.map((host, at) => [`10.0.0.${at + 1}:2379`, host] as const),
    ["10.0.0.9:2379", new URL(url).host],
    ["ca.crt", ca],
    ["client.crt", cert],
    ["client.key", key],
    ["traefik.crt", "member.crt"],
    ["traefik.key", "member.key"],
  ]);
  const manual = await readFile(MANUAL, "utf8");
  const fileOf = (name: string): string => {
    const block = new RegExp(`^# ${name}\n[^]*?(?=^\`\`\`)`, "m").exec(manual)?.[0];
    assert(block !== undefined, `the manual has no ${name}`);
    const text = block.replaceAll(/[\w.]+(:2379)?/g, (word) => values.get(word) ?? word);
    return scheme === "https" ? text : text.replaceAll(/.*# TLS\n/g, "").replaceAll("https://", "h2c://");
  };
  await writeFile(join(first.dir, "traefik.yml"), fileOf("traefik.yml") + OFFLINE);
  await writeFile(join(first.dir, "routes.yml"), fileOf("routes.yml"));

  const options = { command: ["traefik"], cwd: first.dir } as const;
  const traefik = run.use(new ServerProcess(["--configfile=traefik.yml"], options));
  await until("Traefik", async () => {
    const probe = `${url}/readyz`;
    const status = scheme === "https" ? await statusOf(probe, { ca }) : (await fetch(probe)).status;
    assert.equal(status, 200, traefik.output);
    return true;
  });
  return url;
}
