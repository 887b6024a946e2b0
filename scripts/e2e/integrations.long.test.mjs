// Runs the service, Prometheus and Traefik recipes of docs/develop/integrations.md with the real programs, on three
// members with authentication. docs-examples.test.mjs runs the page's other recipes.

import { writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { startCluster } from "../../testing/harness/cluster.ts";
import { KVCTL, printed } from "../../testing/harness/holders.ts";
import { getJson, request } from "../../testing/harness/keys.ts";
import { initialCluster, newMember } from "../../testing/harness/member.ts";
import { isInstalled } from "../../testing/harness/programs.ts";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { Client } from "../../packages/client/src/index.ts";
import { readDocument } from "../checks/documents.mjs";

const { blocks } = readDocument("docs/develop/integrations.md");
const PASSWORD = "battery-staple";
const MEMBER_FLAGS = ["--consul-api", "--feature-level=3"];
/** kvctl reports a loss after 80% of its TTL of 10 s. This makes the outage outlast the TTL. */
const PAST_TTL_MS = 2_000;
const OBSERVE_INTERVAL_MS = 200;

/** The recipes' `./server HOST PORT`. It responds with its port. */
const SERVER = `#!${process.execPath}
const [host, port] = process.argv.slice(2);
require("node:http").createServer((_, response) => response.end(port)).listen(port, host);
console.log("started " + process.pid);`;

const hasPrograms = isInstalled("traefik", ["version"]) && isInstalled("prometheus", ["--version"]);

test.runIf(hasPrograms)("Traefik and Prometheus follow registrations through failures", async () => {
  const cluster = disposedLater(await startCluster(3, { flagsOf: () => MEMBER_FLAGS }));
  const endpoints = cluster.members.map(({ clientUrl }) => clientUrl);
  const root = disposedLater(await enableAuthentication(endpoints));
  const proxy = disposedLater(await newMember("proxy"));
  await proxy
    .spawn(["--proxy=on", ...initialCluster(cluster.members)])
    .logged(/listening for client requests/);
  const host = nextHost();
  const [web, api, scraped, ...backends] = (await freePorts(host, 6)).map(String);

  const { dir } = proxy;
  writeFileSync(join(dir, "server"), SERVER, { mode: 0o755 });
  writeFileSync(join(dir, "kvctl"), `#!/bin/sh\nexec ${KVCTL.join(" ")} "$@"\n`, { mode: 0o755 });
  const env = {
    PATH: `${dir}${delimiter}${process.env.PATH}`,
    ETCDCTL_ENDPOINTS: endpoints.join(","),
    ETCDCTL_USERNAME: `deploy:${PASSWORD}`,
  };
  const start = (script) => {
    const command = ["sh", "-ec", script.replace("kvctl register", "exec $&")];
    return disposedLater(new ServerProcess([], { command, cwd: dir, env }));
  };
  /** Returns the page's block that contains `marker`, with this run's addresses. */
  const recipe = (marker, port = "") =>
    blocks
      .find(({ content }) => content.includes(marker))
      .content.replaceAll("localhost:2379", new URL(proxy.clientUrl).host)
      .replaceAll("10.0.0.1", host)
      .replaceAll(/\b(?:8000|8080)\b/g, port);
  const startBackend = (n) =>
    start(recipe("/traefik/http", backends[n]).replace("servers/1/", `servers/${n}/`));

  // Traefik would otherwise check for updates on the internet.
  const offline = "global: { checkNewVersion: false, sendAnonymousUsage: false }\nlog: { level: WARN }\n";
  writeFileSync(join(dir, "traefik.yml"), recipe("# traefik.yml", web) + offline);
  writeFileSync(join(dir, "prometheus.yml"), recipe("# prometheus.yml"));
  const traefik = start("exec traefik --configfile traefik.yml");
  start(
    `exec prometheus --config.file prometheus.yml --storage.tsdb.path tsdb --web.listen-address ${host}:${api}`,
  );
  start(recipe("--check-http", scraped));
  const killed = startBackend(0);
  startBackend(1);

  /** Returns the distinct responses to enough requests for round-robin to reach every backend. */
  const routed = async () => {
    const bodies = new Set();
    for (let n = 0; n < 6; n++) bodies.add(await (await request("GET", `http://${host}:${web}/`)).text());
    return bodies;
  };
  const untilRouted = (...ports) =>
    until(`routes to ${ports.join()}`, async () => expect(await routed()).toEqual(new Set(ports)));
  const targets = async () =>
    (await getJson(`http://${host}:${api}/api/v1/targets`)).data.activeTargets.map(({ labels }) => labels);
  const expectedTargets = [{ job: "web", instance: `${host}:${scraped}` }];

  await untilRouted(backends[0], backends[1]);
  process.kill((await printed(killed, "started"))[0], "SIGKILL");
  await untilRouted(backends[1]);
  await until("the target", async () => expect(await targets()).toStrictEqual(expectedTargets));

  /** Runs `fault`, and checks throughout that `ports` are routed and the target is listed. */
  const whileServing = async (ports, fault) => {
    const ended = new AbortController();
    const observe = async () => {
      while (!ended.signal.aborted) {
        expect([...(await routed())], traefik.output).toEqual(expect.arrayContaining(ports));
        expect(await targets()).toStrictEqual(expectedTargets);
        await delay(OBSERVE_INTERVAL_MS);
      }
    };
    await Promise.all([observe(), fault().finally(() => ended.abort())]);
  };

  const leader = await cluster.leader();
  let added;
  await whileServing([backends[1]], async () => {
    await leader.crash();
    added = startBackend(2);
    await untilRouted(backends[1], backends[2]);
  });

  await whileServing([backends[1], backends[2]], async () => {
    const [second] = cluster.others(leader);
    await second.crash();
    await added.logged(/is lost/);
    await delay(PAST_TTL_MS);
    await Promise.all([leader, second].map((member) => member.start(MEMBER_FLAGS)));
    await added.logged(/is lost[^]*: registered/);
    // The leases from before the outage must not take the keys with them.
    await until("the old leases to expire", async () =>
      expect((await root.request("GET", "/kv/leases")).leases).toHaveLength(3),
    );
  });

  await added.kill("SIGTERM");
  await untilRouted(backends[1]);
});

function disposedLater(resource) {
  onTestFinished(() => resource[Symbol.asyncDispose]());
  return resource;
}

/** Creates a user for each program with only the permissions that the page names, and returns root's client. */
async function enableAuthentication(endpoints) {
  const root = new Client({ endpoints, credentials: { username: "root", password: PASSWORD } });
  const users = {
    deploy: { read: [], write: ["/services/*", "/traefik/*"] },
    prometheus: { read: ["/services/*"], write: [] },
    traefik: { read: ["/traefik/*"], write: [] },
  };
  const put = (path, json) => root.request("PUT", `/v2/auth/${path}`, { json });
  await put("roles/guest", { role: "guest" });
  await put("users/root", { user: "root", password: PASSWORD });
  for (const [name, kv] of Object.entries(users)) {
    await put(`roles/${name}`, { role: name, permissions: { kv } });
    await put(`users/${name}`, { user: name, password: PASSWORD, roles: [name] });
  }
  await root.auth.enable();
  return root;
}
