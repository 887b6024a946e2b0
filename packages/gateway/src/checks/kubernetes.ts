// Detects Kubernetes data in etcd. Without a prefix, a gateway would expose every object, including secrets,
// and a migration would copy them to v2 or delete them.

import type { EtcdClient } from "../etcd/client.ts";
import { GatewayError } from "../errors.ts";
import { KEYS_ROOT, Layout } from "../layout.ts";

/** OpenShift uses `/kubernetes.io`. */
const ROOTS = ["/registry", "/kubernetes.io"];

const LAYOUT = new Layout("");

/**
 * To be called where there is no prefix. `hint`: what to do, for the message.
 *
 * @throws {GatewayError} E_KUBERNETES
 * @throws {RpcError}
 */
export async function assertNoKubernetes(client: Pick<EtcdClient, "range">, hint: string): Promise<void> {
  for (const root of ROOTS) {
    const path = KEYS_ROOT + root;
    const { count } = await client.range({ ...LAYOUT.filesBelow(path), countOnly: true });
    if (count === 0) continue;
    // A directory that a gateway or a migration created has a marker. Kubernetes writes none.
    const marker = { key: LAYOUT.directory(path), end: null, countOnly: true };
    if ((await client.range(marker)).count > 0) continue;
    throw new GatewayError(
      "E_KUBERNETES",
      `this etcd holds the keys of a Kubernetes cluster (${root}/), ${hint}`,
    );
  }
}
