// Runs an unmodified kube-apiserver and kube-controller-manager on a secure cluster, as a user that can reach only
// Kubernetes' own keys. There is no kubelet, so pods are created but never run.

import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { Agent, request } from "node:https";
import { join } from "node:path";
import process from "node:process";
import { text } from "node:stream/consumers";
import { expect, onTestFailed, test } from "vitest";
import { freePorts, nextHost } from "../../../../../testing/harness/addresses.ts";
import { makeCa, makeCertificate } from "../../../../../testing/harness/certificates.ts";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";

const hasKubernetes =
  isInstalled("kube-apiserver") &&
  isInstalled("kube-controller-manager") &&
  isInstalled("kubectl", ["version", "--client"]);

const PATIENT = { timeoutMs: 120_000 };
const POLL = { timeout: PATIENT.timeoutMs, interval: 200 };
const TOKEN = "admin-token";
const CORE = "/api/v1/namespaces/default";
const DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments";
const CONTROLLER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager";
/** The controllers write no Events to this namespace. */
const EVENTS = "/api/v1/namespaces/kube-public/events";
const EVENTS_PER_FAULT = 1_000;
const EVENT_WRITERS = 8;
const PAGE_SIZE = 300;

interface Resource {
  readonly metadata: { readonly name: string; readonly uid?: string };
  readonly [field: string]: unknown;
}

interface List {
  readonly metadata: { readonly continue?: string; readonly remainingItemCount?: number };
  readonly items: readonly Resource[];
}

test.skipIf(!hasKubernetes)(
  "runs Kubernetes through a killed leader and a rolling restart",
  { timeout: 600_000 },
  async () => {
    await using cluster = await SecureCluster.start();
    await using kubernetes = new ControlPlane();
    await kubernetes.start(cluster);
    await expectPods(kubernetes, "initial");
    const { spec: lease } = await kubernetes.get<{ spec: { holderIdentity: string } }>(CONTROLLER_LEASE);

    const events: string[] = [];
    const faults = { failover: () => cluster.killLeader(), restart: () => cluster.rollingRestart() };
    for (const [name, fault] of Object.entries(faults)) {
      await kubernetes.create(`${CORE}/configmaps`, { metadata: { name }, data: { color: "green" } });
      const configMap = await kubernetes.get<Resource>(`${CORE}/configmaps/${name}`);
      await kubernetes.delete(`${CORE}/configmaps/${name}`);

      const added = Array.from({ length: EVENTS_PER_FAULT }, (_, n) => `${name}-${n}`);
      await Promise.all([fault(), createEvents(kubernetes, added)]);
      events.push(...added);
      await expectPagedEvents(kubernetes, events.toSorted());
      await expectPods(kubernetes, name);

      await expectWatchedUndo(kubernetes, cluster, name);
      expect(await kubernetes.get(`${CORE}/configmaps/${name}`)).toMatchObject({
        metadata: { uid: configMap.metadata.uid },
        data: { color: "green" },
      });
    }

    await until("a compaction", () => cluster.kvctl("get", "/~relative/compact_rev_key"), PATIENT);
    expect(await kubernetes.get(CONTROLLER_LEASE)).toMatchObject({
      spec: { holderIdentity: lease.holderIdentity, leaseTransitions: 0 },
    });
  },
);

/** Creates a Deployment, and waits until the controllers have created its ReplicaSet and its pods. */
async function expectPods(kubernetes: ControlPlane, name: string): Promise<void> {
  const labels = { app: name };
  const template = { metadata: { labels }, spec: { containers: [{ name, image: "unused" }] } };
  const spec = { replicas: 3, selector: { matchLabels: labels }, template };
  await kubernetes.create(DEPLOYMENTS, { metadata: { name }, spec });
  const pods = async () => (await kubernetes.get<List>(`${CORE}/pods?labelSelector=app=${name}`)).items;
  await expect.poll(pods, POLL).toHaveLength(spec.replicas);
}

async function createEvents(kubernetes: ControlPlane, names: readonly string[]): Promise<void> {
  const involvedObject = { kind: "Pod", namespace: "kube-public", name: "web" };
  const queue = names.values();
  const write = async (): Promise<void> => {
    for (const name of queue) await kubernetes.create(EVENTS, { metadata: { name }, involvedObject });
  };
  await Promise.all(Array.from({ length: EVENT_WRITERS }, write));
}

/**
 * Lists the Events in pages. The API server does not cache Events, so each page is a Range at the revision of the
 * first page, and must still contain the Event that is deleted meanwhile.
 */
async function expectPagedEvents(kubernetes: ControlPlane, names: readonly string[]): Promise<void> {
  await createEvents(kubernetes, ["sorts-last"]);
  let page = await kubernetes.get<List>(`${EVENTS}?limit=${PAGE_SIZE}`);
  expect(page.metadata.remainingItemCount).toBe(names.length + 1 - PAGE_SIZE);
  await kubernetes.delete(`${EVENTS}/sorts-last`);
  const items = [...page.items];
  while (page.metadata.continue !== undefined) {
    page = await kubernetes.get<List>(`${EVENTS}?limit=${PAGE_SIZE}&continue=${page.metadata.continue}`);
    items.push(...page.items);
  }
  expect(items.map(({ metadata }) => metadata.name)).toStrictEqual([...names, "sorts-last"]);
}

/** Restores a deleted ConfigMap with kvctl, and waits until `kubectl get --watch` shows it. */
async function expectWatchedUndo(
  kubernetes: ControlPlane,
  cluster: SecureCluster,
  name: string,
): Promise<void> {
  // After a long election, the API server closes its watches and reloads its cache. This read waits for the cache.
  await kubernetes.get(`${CORE}/configmaps?resourceVersion=0`);
  await using watch = kubernetes.kubectl("get", "configmaps", "--watch", "--output-watch-events");
  await expect.poll(() => watch.output, POLL).toMatch(/^ADDED +kube-root-ca.crt /m);
  expect(watch.output).not.toContain(name);
  await cluster.kvctl("undo", `/registry/configmaps/default/${name}`, "--yes");
  await expect.poll(() => watch.output, POLL).toMatch(new RegExp(`^ADDED +${name} `, "m"));
}

/** The Kubernetes processes, and a client of their API. */
class ControlPlane implements AsyncDisposable {
  readonly #processes = new AsyncDisposableStack();
  #url = "";
  #dir = "";
  #agent = new Agent();

  async start(cluster: SecureCluster): Promise<void> {
    const user = await cluster.addUser("kubernetes", {
      readwrite: ["/registry/*", "/~relative/compact_rev_key"],
    });
    const { dir } = cluster;
    const host = nextHost();
    const [port] = await freePorts(host, 1);
    const ca = makeCa(dir, "kubernetes-ca");
    const serving = makeCertificate(dir, "apiserver", { ca, host });
    this.#dir = dir;
    this.#url = `https://${host}:${port}`;
    this.#agent = new Agent({ ca: readFileSync(ca.cert), keepAlive: true });
    await writeFile(join(dir, "tokens.csv"), `${TOKEN},admin,1,system:masters\n`);
    const kubeconfig = {
      clusters: [{ name: "test", cluster: { server: this.#url, "certificate-authority": ca.cert } }],
      users: [{ name: "test", user: { token: TOKEN } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "test" } }],
      "current-context": "test",
    };
    await writeFile(join(dir, "kubeconfig"), JSON.stringify(kubeconfig));

    this.#spawn("kube-apiserver", [
      `--etcd-servers=${cluster.endpoints.join(",")}`,
      `--etcd-cafile=${user.ca}`,
      `--etcd-certfile=${user.cert}`,
      `--etcd-keyfile=${user.key}`,
      "--etcd-compaction-interval=10s",
      `--bind-address=${host}`,
      `--advertise-address=${host}`,
      `--secure-port=${port}`,
      `--tls-cert-file=${serving.cert}`,
      `--tls-private-key-file=${serving.key}`,
      "--token-auth-file=tokens.csv",
      `--service-account-key-file=${serving.cert}`,
      `--service-account-signing-key-file=${serving.key}`,
      `--service-account-issuer=${this.#url}`,
      "--service-cluster-ip-range=10.0.0.0/24",
      // The reconciler rejects a loopback address.
      "--endpoint-reconciler-type=none",
    ]);
    await this.#call("GET", "/readyz", [200]);
    this.#spawn("kube-controller-manager", [
      "--kubeconfig=kubeconfig",
      "--secure-port=0",
      // The default of 10 s leaves too little headroom for an election on a loaded machine.
      "--leader-elect-renew-deadline=60s",
      "--leader-elect-lease-duration=90s",
    ]);
  }

  kubectl(...args: readonly string[]): ServerProcess {
    return this.#spawn("kubectl", ["--kubeconfig=kubeconfig", "--cache-dir=kubectl-cache", ...args]);
  }

  async get<T>(path: string): Promise<T> {
    return JSON.parse(await this.#call("GET", path, [200])) as T;
  }

  /** Creates an object. A conflict means that an earlier attempt was applied. */
  async create(path: string, resource: Resource): Promise<void> {
    await this.#call("POST", path, [201, 409], resource);
  }

  /** Deletes an object. If it is not found, an earlier attempt was applied. */
  async delete(path: string): Promise<void> {
    await this.#call("DELETE", path, [200, 404]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#agent.destroy();
    await this.#processes.disposeAsync();
  }

  #spawn(program: string, flags: readonly string[]): ServerProcess {
    const child = this.#processes.use(new ServerProcess(flags, { command: [program], cwd: this.#dir }));
    onTestFailed(() => void process.stderr.write(`--- ${program}\n${child.log.slice(-4_000)}\n`));
    return child;
  }

  /** Repeats a request until it has an expected status, because requests can fail during an election. */
  #call(method: string, path: string, expected: readonly number[], body?: Resource): Promise<string> {
    const headers = { authorization: `Bearer ${TOKEN}`, "content-type": "application/json" };
    const attempt = async (): Promise<string> => {
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        request(this.#url + path, { method, headers, agent: this.#agent }, resolve)
          .on("error", reject)
          .end(JSON.stringify(body));
      });
      const content = await text(response);
      if (!expected.includes(response.statusCode ?? 0)) throw new Error(`${response.statusCode}: ${content}`);
      return content;
    };
    return until(`${method} ${path}`, attempt, PATIENT);
  }
}
