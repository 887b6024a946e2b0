// Checks that kvd and kvctl accept the settings, probes and commands in the Compose file and the Kubernetes
// manifests. It needs no container engine.

import { execFile } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, delimiter, join } from "node:path";
import process from "node:process";
import { promisify } from "node:util";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { parse, parseAllDocuments } from "yaml";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { ROOT } from "../checks/documents.mjs";
import { freePort } from "../../testing/support/free-port.mjs";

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
function podEnvironment(name, overlay = { data: {}, env: [] }) {
  const fields = { "metadata.name": name, "metadata.namespace": "production" };
  const env = { ...resource("ConfigMap").data, ...overlay.data };
  // Kustomize puts an overlay's variables first.
  const variables = new Map(overlay.env.map((one) => [one.name, one]));
  for (const one of memberContainer.env) variables.set(one.name, { ...one, ...variables.get(one.name) });
  for (const { name: variable, value, valueFrom } of variables.values()) {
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
  expect(env.ETCD_INITIAL_CLUSTER_STATE).toBe("auto");
});

/** Maps the Secrets' mount paths to the output of `cluster init`. */
const mounted = (text) => text.replace("/etc/kvd/", "pki/kvd/").replace("/etc/kvctl/", "pki/");

test("the mTLS overlay works with the files of cluster init", async () => {
  const [{ data }, , patch] = parseAllDocuments(read("kubernetes-mtls/cluster.yaml")).map((one) =>
    one.toJS(),
  );
  const [container] = patch.spec.template.spec.containers;
  await run(["kvctl", "cluster", "init", "--dir", "pki", "kvd=localhost"], {});
  const variables = Object.entries(podEnvironment("kvd-0", { data, env: container.env }));
  const env = {
    ...Object.fromEntries(variables.map(([key, value]) => [key, mounted(value)])),
    ETCD_DATA_DIR: "tls",
  };
  expect((await run(["kvd", "--check-config"], env)).stderr).not.toMatch(/ W \| |\$\(/);

  // Run the pod alone, on local ports.
  const ports = new Map([
    [2379, await freePort()],
    [2380, await freePort()],
    [2381, await freePort()],
  ]);
  for (const key of Object.keys(env))
    env[key] = env[key].replace(/\/\/[^:]+:(\d+).*/, (_, port) => `//localhost:${ports.get(Number(port))}`);
  const server = new ServerProcess([], { env, cwd: directory });
  onTestFinished(() => server.kill("SIGKILL"));
  await server.logged(/listening for metrics/);
  for (const kind of ["startupProbe", "livenessProbe", "readinessProbe"]) {
    const { containerPort } = container.ports.find(({ name }) => name === container[kind].httpGet.port);
    const url = `http://localhost:${ports.get(containerPort)}${memberContainer[kind].httpGet.path}`;
    await expect.poll(async () => (await fetch(url)).status).toBe(200);
  }
  const list = ["kvctl", "--timeout=30s", "--total-timeout=0", "member", "list"];
  expect((await run(list, env)).stdout).toContain("peerURLs=https:");
  await expect(run(list, { ...env, ETCDCTL_CERT_FILE: "", ETCDCTL_KEY_FILE: "" })).rejects.toThrow(
    "Command failed",
  );
});

test("applying or deleting the kustomization neither restarts a member nor deletes a volume", () => {
  const listed = parse(read("kubernetes/kustomization.yaml")).resources;
  const kinds = listed
    .flatMap((file) => parseAllDocuments(read(`kubernetes/${file}`)))
    .map((one) => one.get("kind"));

  expect(kinds).not.toContain("PersistentVolumeClaim");
  expect(statefulSet.spec.updateStrategy.type).toBe("OnDelete");
});

test("a terminating pod keeps serving, and has time left for a graceful shutdown", () => {
  const [program, seconds] = memberContainer.lifecycle.preStop.exec.command;
  const { terminationGracePeriodSeconds = 30 } = statefulSet.spec.template.spec;

  expect(program).toBe("sleep");
  expect(Number(seconds)).toBeGreaterThanOrEqual(5);
  expect(Number(seconds)).toBeLessThanOrEqual(terminationGracePeriodSeconds / 2);
});

test("each Compose service has its own named volume", () => {
  // Compose reads a one-letter name as a Windows drive.
  const names = Object.values(services).map(
    ({ volumes }) => /^([\w-]{2,}):\/var\/lib\/kvd$/.exec(volumes[0])?.[1],
  );

  expect(names).toStrictEqual(Object.keys(compose.volumes));
});

/** Returns stand-ins for the StatefulSet's first pods, with loopback ports instead of DNS names. */
async function localPods(count) {
  const urls = new Map();
  const localize = (text) =>
    text.replaceAll(/http:\/\/(kvd-\d)\.[\w.-]+(:\d+)/g, (_, name, port) => urls.get(name + port));
  const names = Array.from({ length: count }, (_, i) => `kvd-${i}`);
  for (const name of names)
    for (const port of [2379, 2380]) urls.set(`${name}:${port}`, `http://127.0.0.1:${await freePort()}`);
  return names.map((name) => {
    const clientUrl = urls.get(`${name}:2379`);
    const volume = join(directory, `data-${name}`);
    const env = {
      ...Object.fromEntries(
        Object.entries(podEnvironment(name)).map(([key, value]) => [key, localize(value)]),
      ),
      ETCD_DATA_DIR: join(volume, "default"),
      ETCD_LISTEN_CLIENT_URLS: clientUrl,
      ETCD_LISTEN_PEER_URLS: urls.get(`${name}:2380`),
    };
    let server;
    onTestFinished(() => server?.kill("SIGKILL"));
    return {
      clientUrl,
      volume,
      start: () => (server = new ServerProcess([], { env })),
      stop: () => server.kill("SIGKILL"),
      probe: async (kind) => (await fetch(clientUrl + memberContainer[`${kind}Probe`].httpGet.path)).status,
    };
  });
}

async function untilReady(members) {
  for (const pod of members) await expect.poll(() => pod.probe("readiness")).toBe(200);
}

/** Returns a Job's command for this machine. */
function jobCommand({ spec }, clientUrl) {
  return spec.template.spec.containers[0].command.map((word) =>
    word.replace("http://kvd:2379", clientUrl).replaceAll("/backups", join(directory, "backups")),
  );
}

test(
  "the pods bootstrap, recover from quorum loss with the Jobs, and scale up",
  { timeout: 240_000 },
  async () => {
    const all = await localPods(5);
    const [first, second, third] = all;
    const job = resource("Job");
    const { claimName } = job.spec.template.spec.volumes[0].persistentVolumeClaim;
    const restore = (BACKUP = "") => run(jobCommand(job), { BACKUP }, join(directory, claimName));
    const backup = jobCommand(resource("CronJob").spec.jobTemplate, second.clientUrl);
    const kvctl = async (...args) =>
      (
        await run(
          [
            "kvctl",
            "--endpoints",
            second.clientUrl,
            "--no-sync",
            "--timeout=30s",
            "--total-timeout=0",
            ...args,
          ],
          {},
        )
      ).stdout;

    await first.start().logged(/code=waiting-for-cluster/);
    expect(await Promise.all(["startup", "liveness", "readiness"].map(first.probe))).toEqual([200, 200, 503]);
    for (const pod of [second, third]) pod.start();
    await untilReady([first, second, third]);
    await expect(restore()).rejects.toThrow("backups");
    expect(readdirSync(first.volume)).toStrictEqual(["default"]);
    const older = basename((await run(backup, {})).stdout.trim());
    await kvctl("set", "/color", "green");

    await Promise.all([first.stop(), third.stop()]);
    await run([...backup, "--stale"], {});
    await second.stop();
    await expect(restore("absent")).rejects.toMatchObject({ stdout: expect.stringContaining(older) });
    expect((await run(jobCommand(job), { BACKUP: older }, third.volume)).stdout).toContain(older);
    await restore();
    expect(readdirSync(first.volume)).toStrictEqual(["default", expect.stringMatching(/^replaced\.\d+$/)]);
    for (const { volume } of [second, third]) await run(jobCommand(job), { BACKUP: "none" }, volume);
    expect(readdirSync(second.volume)).toStrictEqual([expect.stringMatching(/^replaced\.\d+$/)]);
    for (const pod of all) pod.start();
    await untilReady(all);

    expect(await kvctl("get", "--quorum", "/color")).toBe("green\n");
    expect((await kvctl("member", "list")).match(/name=kvd-\d/g)).toHaveLength(5);
  },
);
