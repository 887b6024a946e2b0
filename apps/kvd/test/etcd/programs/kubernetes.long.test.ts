// Runs an unmodified kube-apiserver and kube-controller-manager on a secure cluster, as a user that can reach only
// Kubernetes' own keys. There is no kubelet, so pods are created but never run.

import { expect, test } from "vitest";
import { isInstalled } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { until } from "../../../../../testing/harness/until.ts";
import { CONTROLLER_LEASE, ControlPlane, type List, type Resource } from "./control-plane.ts";

const hasKubernetes =
  isInstalled("kube-apiserver") &&
  isInstalled("kube-controller-manager") &&
  isInstalled("kubectl", ["version", "--client"]);

const PATIENT = { timeoutMs: 120_000 };
const POLL = { timeout: PATIENT.timeoutMs, interval: 200 };
const CORE = "/api/v1/namespaces/default";
const DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments";
/** The controllers write no Events to this namespace. */
const EVENTS = "/api/v1/namespaces/kube-public/events";
const EVENTS_PER_FAULT = 1_000;
const EVENT_WRITERS = 8;
const PAGE_SIZE = 300;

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
