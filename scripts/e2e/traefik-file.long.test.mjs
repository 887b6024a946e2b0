// Gives Traefik the same file through its file provider and through `kvctl apply`, and compares the results.

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { startCluster } from "../../testing/harness/cluster.ts";
import { KVCTL } from "../../testing/harness/holders.ts";
import { getJson, request } from "../../testing/harness/keys.ts";
import { isInstalled } from "../../testing/harness/programs.ts";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";

/** More than ten, because Traefik sorts numbered keys as text. */
const STEPS = Array.from({ length: 12 }, (_, n) => `step${n}`);

const dynamicFile = (backend) => `
http:
  routers:
    plain:
      rule: PathPrefix(\`/plain\`)
      entryPoints: [web]
      middlewares: [strip, zip, ${STEPS.join(", ")}]
      service: backend
    secure:
      rule: PathPrefix(\`/secure\`)
      entryPoints: [web]
      middlewares: [strip]
      service: backend
      tls: {}
  middlewares:
    strip: { stripPrefix: { prefixes: [/plain, /secure] } }
    zip: { compress: {} }
${STEPS.map((step) => `    ${step}: { headers: { customRequestHeaders: { X-Step: ${step} } } }`).join("\n")}
  services:
    backend:
      loadBalancer:
        passHostHeader: false
        sticky: { cookie: { name: backend } }
        servers:
          - url: ${backend}
`;

test.runIf(isInstalled("traefik", ["version"]))(
  "Traefik serves an applied file as it serves the file",
  async () => {
    await using cluster = await startCluster(1, { flagsOf: () => ["--consul-api", "--feature-level=3"] });
    const [{ clientUrl, dir }] = cluster.members;
    const file = join(dir, "dynamic.yml");
    writeFileSync(file, dynamicFile(clientUrl));
    await until("the feature level", () =>
      promisify(execFile)(KVCTL[0], [
        ...KVCTL.slice(1),
        `--endpoints=${clientUrl}`,
        "apply",
        "/traefik",
        "--lists=keys",
        `--file=${file}`,
      ]),
    );

    /** Starts Traefik with one provider, checks its routes and returns its configuration. */
    const serve = async (provider, setting) => {
      const host = nextHost();
      const [web, api] = (await freePorts(host, 2)).map((port) => `${host}:${port}`);
      const flags = [
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        "--api.insecure",
        `--entryPoints.web.address=${web}`,
        `--entryPoints.traefik.address=${api}`,
        `--providers.${provider}.${setting}`,
      ];
      await using traefik = new ServerProcess([], { command: ["traefik", ...flags], cwd: dir });
      const statusOf = async (route) => (await request("GET", `http://${web}/${route}/version`)).status;
      const loaded = async () => {
        expect(await statusOf("plain"), traefik.output).toBe(200);
        const configuration = await getJson(`http://${api}/api/rawdata`);
        expect(configuration.routers[`secure@${provider}`]).toHaveProperty("tls");
        return JSON.parse(JSON.stringify(configuration).replaceAll(`@${provider}`, ""));
      };
      await until("the routes", loaded);
      expect(await statusOf("secure")).toBe(404);
      return await loaded();
    };

    const expected = await serve("file", `filename=${file}`);
    expect(await serve("consul", `endpoints=${new URL(clientUrl).host}`)).toEqual(expected);
  },
);
