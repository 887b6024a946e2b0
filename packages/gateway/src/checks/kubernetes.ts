// The objects of a Kubernetes cluster are no keys of v2 clients. Without a prefix a gateway would show all of them, secrets
// included, and a move would copy them into the v2 API, or remove them.

import type { EtcdClient } from "./etcd/client.ts";
import { GatewayError } from "./errors.ts";
import { KEYS_ROOT, Layout } from "./layout.ts";

/** The second is OpenShift's. */
const ROOTS = ["/registry", "/kubernetes.io"];

const LAYOUT = new Layout("");

/**
 * To be called where there is no prefix. `cure`: what to do, for the message.
 *
 * @throws {GatewayError} E_KUBERNETES
 * @throws {RpcError}
 */
export async function refuseKubernetes(client: Pick<EtcdClient, "range">, cure: string): Promise<void> {
  for (const root of ROOTS) {
    const path = KEYS_ROOT + root;
    const { count } = await client.range({ ...LAYOUT.filesBelow(path), countOnly: true });
    if (count === 0) continue;
    // A directory of this name that clients of gateways have made, or a move, has a mark. Kubernetes makes none.
    const mark = { key: LAYOUT.directory(path), end: null, countOnly: true };
    if ((await client.range(mark)).count > 0) continue;
    throw new GatewayError(
      "E_KUBERNETES",
      `this etcd holds the keys of a Kubernetes cluster (${root}/), ${cure}`,
    );
  }
}
