// Checks that kvd and kvctl accept the settings, probes and commands in the Compose file and the Kubernetes
// manifests. It needs no container engine.

import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { ServerProcess } from "../../apps/kvd/test/harness/server-process.ts";
import { ROOT } from "../checks/documents.mjs";
import { freePort } from "../support/free-port.mjs";
import { memberFlags } from "../support/member-flags.mjs";

const read = (path) => readFileSync(join(ROOT, "contrib", path), "utf8");
const resources = ["cluster", "backup", "restore"]
  .flatMap((name) => parseAllDocuments(read(`kubernetes/${name}.yaml`)))
  .map((document) => document.toJS());
const resource = (kind) => resources.find((one) => one.kind === kind);
const statefulSet = resource("StatefulSet");
const [memberContainer] = statefulSet.spec.template.spec.containers;
const imageEnvironment = Object.fromEntries(
  [...read("container/Containerfile").matchAll(/(ETCD_\w+)=(\S+)/g)].map(([, name, value]) => [name, value]),
);

const directory = mkdtempSync(join(tmpdir(), "kv-deployment-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
for (const program of ["kvd", "kvctl"]) {
  const script = `#!/bin/sh\nexec "${process.execPath}" "${join(ROOT, "apps", program, "dist/main.js")}" "$@"\n`;
  writeFileSync(join(directory, program), script, { mode: 0o755 });
}

/** Runs a command with only the given variables. Rejects if it fails. */
function run([program, ...args], env, cwd = directory) {
  const PATH = directory + delimiter + process.env.PATH;
  return promisify(execFile)(program, args, { env: { ...env, PATH }, cwd });
}

/** Returns a pod's variables as the kubelet computes them. */
function podEnvironment(name) {
  const fields = { "metadata.name": name, "metadata.namespace": "production" };
  const env = { ...resource("ConfigMap").data };
  for (const { name: variable, value, valueFrom } of memberContainer.env) {
    env[variable] =
      value?.replaceAll(/\$\((\w+)\)/g, (whole, key) => env[key] ?? whole) ??
      fields[valueFrom.fieldRef.fieldPath];
  }
  return env;
}

const pods = Array.from({ length: statefulSet.spec.replicas }, (_, i) => `${statefulSet.metadata.name}-${i}`);
const compose = parse(read("container/compose.yaml"), { merge: true });
const { services } = compose;

test.each([
  ...pods.map((pod) => [`${pod}.${statefulSet.spec.serviceName}`, podEnvironment(pod)]),
  ...Object.entries(services).map(([service, { environment }]) => [service, environment]),
])("kvd accepts the settings of %s without a warning", async (host, environment) => {
  const env = { ...imageEnvironment, ...environment, ETCD_DATA_DIR: join(directory, "unused") };

  const { stdout, stderr } = await run(["kvd", "--check-config"], env);

  expect(stdout).toBe("configuration is valid\n");
  expect(stderr).not.toMatch(/ W \| |\$\(/);
  expect(env.ETCD_INITIAL_ADVERTISE_PEER_URLS).toBe(`http://${host}:2380`);
});

test("each Compose service has its own named volume", () => {
  // Compose reads a one-letter name as a Windows drive.
  const names = Object.values(services).map(
    ({ volumes }) => /^([\w-]{2,}):\/var\/lib\/kvd$/.exec(volumes[0])?.[1],
  );

  expect(names).toStrictEqual(Object.keys(compose.volumes));
});

test("the probes pass, and the restore Job restores the CronJob's backup", { timeout: 120_000 }, async () => {
  const clientUrl = `http://127.0.0.1:${await freePort()}`;
  const peerUrl = `http://127.0.0.1:${await freePort()}`;
  const server = new ServerProcess(
    memberFlags({ name: "a", dataDir: join(directory, "a"), clientUrl, peerUrl }),
  );
  onTestFinished(() => server.kill("SIGKILL"));
  await server.logged(/published/);
  for (const probe of ["startupProbe", "livenessProbe", "readinessProbe"]) {
    const statusOf = async () => (await fetch(clientUrl + memberContainer[probe].httpGet.path)).status;
    await expect.poll(statusOf, { timeout: 30_000 }).toBe(200);
  }
  const localize = ({ containers: [{ command }] }) =>
    command.map((word) =>
      word
        .replace("http://kvd:2379", clientUrl)
        .replace("/backups", join(directory, "backups"))
        .replace("MEMBER", pods[0]),
    );
  const volume = join(directory, "volume");
  mkdirSync(join(volume, "default"), { recursive: true });
  const restore = () => run(localize(resource("Job").spec.template.spec), resource("ConfigMap").data, volume);

  await expect(restore()).rejects.toThrow("backups");
  expect(readdirSync(volume)).toStrictEqual(["default"]);
  await run(localize(resource("CronJob").spec.jobTemplate.spec.template.spec), {});
  await restore();

  expect(readdirSync(volume)).toStrictEqual(["default", expect.stringMatching(/^replaced\.\d+$/)]);
  expect(readdirSync(join(volume, "default"))).toStrictEqual(["member"]);
});
