// Runs gunicorn, nginx and HAProxy with `kvctl register`, `pull` and `dns`, using the manual's recipes.
// oxlint-disable typescript/await-thenable -- without a tsconfig, the linter does not know Symbol.asyncDispose

import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "node:tls";
import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { makeSelfSigned } from "../../testing/harness/certificates.ts";
import { startCluster } from "../../testing/harness/cluster.ts";
import { KVCTL, startKvctl } from "../../testing/harness/holders.ts";
import { keys, put } from "../../testing/harness/keys.ts";
import { startSingle } from "../../testing/harness/member.ts";
import { isInstalled } from "../../testing/harness/programs.ts";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { readDocument } from "../checks/documents.mjs";

process.env.PATH += ":/usr/sbin";
const hasNginx = isInstalled("nginx", ["-v"]);

/** Responds to /NAME once the file NAME.end exists. */
const WSGI_APP = `
import os, time
def app(environ, start_response):
    name = environ["PATH_INFO"][1:]
    open(name, "w").close()
    while not os.path.exists(name + ".end"): time.sleep(0.02)
    start_response("200 OK", [])
    return [name.encode()]
`;

test.concurrent.runIf(isInstalled("gunicorn"))(
  "gunicorn reloads and stops without dropping a request",
  async () => {
    await using member = await startSingle();
    const { clientUrl, dir } = member;
    const address = await freeAddress();
    writeFileSync(join(dir, "app.py"), WSGI_APP);
    const command = ["gunicorn", "--chdir", dir, "--bind", address, "app:app"];
    const kvctl = startKvctl(
      clientUrl,
      "register",
      "--check-tcp",
      address,
      "/web",
      address,
      "--",
      ...command,
    );
    await until("the key", async () => (await keys("GET", clientUrl, "/web")).body.node ?? null);

    for (const name of ["hup", "term"]) {
      const response = get(`${address}/${name}`);
      await until("a busy worker", () => existsSync(join(dir, name)) || null);
      kvctl.signal(`SIG${name.toUpperCase()}`);
      await kvctl.logged(new RegExp(`Handling signal: ${name}`));
      writeFileSync(join(dir, `${name}.end`), "");
      expect(await response).toBe(name);
    }

    expect(await kvctl.exit()).toMatchObject({ code: 0 });
  },
);

test.concurrent.runIf(hasNginx)(
  "nginx rotates a certificate through pull, and restarts without kv",
  async () => {
    await using member = await startSingle();
    const { clientUrl, dir } = member;
    const address = await freeAddress();
    const [first, second] = ["first", "second"].map((name) => makeSelfSigned(dir, name));
    const upload = (files, name) => put(clientUrl, `/nginx/${name}`, readFileSync(files[name], "utf8"));
    const server = `listen ${address} ssl; ssl_certificate cert; ssl_certificate_key key;`;
    await put(clientUrl, "/nginx/nginx.conf", nginxConfig(dir, server));
    await Promise.all([upload(first, "cert"), upload(first, "key")]);
    const folder = join(dir, "pulled");
    const script = recipe("configuration", "--watch")
      .replace("kvctl", `exec ${KVCTL.join(" ")} --endpoints ${clientUrl}`)
      .replace("/etc/nginx/kv", folder);
    const untilServed = (name) =>
      until(name, async () => {
        const [host, port] = address.split(":");
        const socket = connect({ host, port, rejectUnauthorized: false });
        await once(socket, "secureConnect");
        const { subject } = socket.getPeerCertificate();
        socket.destroy();
        return subject.CN === name || null;
      });

    await using pull = new ServerProcess([script], { command: ["sh", "-c"] });
    await pull.logged(/--reload-cmd failed/); // nginx is not running yet
    {
      await using _ = startNginx(folder);
      await untilServed("first");
      await upload(second, "cert");
      await pull.logged(/--check-cmd failed/);
      expect(readFileSync(join(folder, "cert"))).toStrictEqual(readFileSync(first.cert));
      await upload(second, "key");
      await untilServed("second");
    }
    await member.process.kill("SIGKILL");

    await using _ = startNginx(folder);
    await untilServed("second");
    expect(await pull.kill("SIGTERM")).toMatchObject({ code: 0 });
  },
);

test.concurrent.runIf(hasNginx && isInstalled("haproxy", ["-v"]))(
  "HAProxy and nginx follow DNS through a rolling restart and a quorum loss",
  async () => {
    await using cluster = await startCluster(3, {
      timeouts: "production",
      flagsOf: () => ["--feature-level=3"],
    });
    const [{ clientUrl, dir }, ...others] = cluster.members;
    const [dns, secondDns, ...balancers] = await Promise.all([1, 2, 3, 4].map(freeAddress));
    const hosts = [nextHost(), nextHost()];
    const [port] = await freePorts(hosts[0], 1);
    const startBackend = (host, name) => {
      const script = `http.createServer((_, response) => response.end("${name}")).listen(${port}, "${host}")`;
      const address = `${host}:${port}`;
      const words = ["--drain=5s", "--check-tcp", address, `/services/web/${name}`, address];
      return startKvctl(clientUrl, "register", ...words, "--", process.execPath, "-e", script);
    };
    const untilServing = async (name) => {
      for (const address of balancers) await until(name, async () => (await get(address)) === name || null);
    };
    const backends = hosts.map((host, n) => startBackend(host, `old${n}`));
    const server = startKvctl(clientUrl, "dns", "/services", "--ttl=1", "--listen", dns);
    await server.logged(/serving/);
    await until("a registration", () => resolveWeb(dns));

    // Retries are off, so that a request to a stopped backend fails.
    const adapted = (marker) =>
      recipe("dns", marker).replace(":8080", `:${port}`).replace("127.0.0.1:8600", dns);
    const location = `listen ${balancers[0]}; proxy_next_upstream off; ${adapted("proxy_pass")}`;
    writeFileSync(join(dir, "nginx.conf"), nginxConfig(dir, location));
    const frontend = [
      "global",
      "maxconn 100",
      "defaults",
      "mode http",
      "retries 0",
      "frontend in",
      `bind ${balancers[1]}`,
    ];
    writeFileSync(
      join(dir, "haproxy.cfg"),
      `${frontend.join("\n")}\ndefault_backend web\n${adapted("server-template")}\n`,
    );
    await using _ = startNginx(dir);
    await using haproxy = new ServerProcess(["-db", "-f", join(dir, "haproxy.cfg")], {
      command: ["haproxy"],
    });
    for (const name of ["old0", "old1"]) await untilServing(name);
    await using traffic = sendRequests(balancers);

    for (const [n, host] of hosts.entries()) {
      await backends[n].kill("SIGTERM");
      startBackend(host, `new${n}`);
      await untilServing(`new${n}`);
    }

    await Promise.all(others.map((member) => member.process.kill("SIGKILL")));
    // Without a quorum, a new DNS server starts from the member's state, but pull writes no file from it.
    const pull = startKvctl(
      clientUrl,
      "--timeout=1s",
      "pull",
      "/services",
      "--watch",
      "--to",
      join(dir, "pulled"),
    );
    await startKvctl(clientUrl, "dns", "/services", "--listen", secondDns).logged(/serving/);
    await Promise.all([pull.logged(/retrying/), server.logged(/retrying/)]);
    expect((await resolveWeb(secondDns)).toSorted()).toStrictEqual(hosts.toSorted());
    expect(existsSync(join(dir, "pulled/web"))).toBe(false);
    for (const name of ["new0", "new1"]) await untilServing(name);
    await Promise.all(others.map((member) => member.start()));
    await Promise.all([pull.logged(/2 written/), server.logged(/connected/)]);

    expect(traffic.results).toStrictEqual(new Set(["new0", "new1", "old0", "old1"]));
    expect(haproxy.log).toContain("entry removed from SRV record");
  },
);

function recipe(page, marker) {
  return readDocument(`docs/develop/${page}.md`).blocks.find(({ content }) => content.includes(marker))
    .content;
}

async function freeAddress() {
  const host = nextHost();
  return `${host}:${(await freePorts(host, 1))[0]}`;
}

function resolveWeb(server) {
  const resolver = new Resolver();
  resolver.setServers([server]);
  return resolver.resolve4("web.kv.internal");
}

/** Returns the response's body, or a description of the failure. */
function get(address) {
  return fetch(`http://${address}`)
    .then((response) => response.text())
    .catch((error) => String(error.cause));
}

/** Sends requests until it is disposed of, and collects the distinct results. */
function sendRequests(addresses) {
  const results = new Set();
  const stop = new AbortController();
  const loops = addresses.map(async (address) => {
    for (; !stop.signal.aborted; await delay(20)) results.add(await get(address));
  });
  return {
    results,
    async [Symbol.asyncDispose]() {
      stop.abort();
      await Promise.all(loops);
    },
  };
}

function nginxConfig(dir, server) {
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
    (name) => `${name}_temp_path ${dir}/${name};`,
  );
  return `daemon off; pid ${dir}/nginx.pid; error_log stderr; events {}
    http { access_log off; ${paths.join(" ")} server { ${server} } }`;
}

function startNginx(folder) {
  const nginx = new ServerProcess(["-c", join(folder, "nginx.conf")], { command: ["nginx"] });
  // SIGKILL would leave the workers running.
  return { [Symbol.asyncDispose]: () => nginx.kill("SIGTERM") };
}
