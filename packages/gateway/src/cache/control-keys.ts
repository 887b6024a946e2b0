// Tracks the control keys that gateways coordinate through: which gateways are running, and which API serves
// the data during a migration.

import { bytesToText } from "@kv/store";
import type { KeyValue } from "../etcd/messages.ts";
import type { ParsedKey } from "../layout.ts";

/** The value of `.kvd/serves` that makes gateways proxy requests to etcd's v2 API. */
export const SERVES_V2 = "v2";

/** The state of the control keys, loaded at one revision and then updated from the watch. */
export class ControlKeys {
  /** The registry entries of the running gateways, by entry ID. */
  readonly gateways: Map<string, string> = new Map();
  /** Whether gateways proxy requests to etcd's v2 API. */
  servesV2 = false;
  /** The revision at which a migration asked gateways to hold requests, or 0 if there is no hold. */
  heldAt = 0;

  /** Applies a put or delete. Ignores keys that are not control keys. */
  apply(parsed: ParsedKey, kv: KeyValue, isDelete: boolean): void {
    if (parsed.kind === "serves") this.servesV2 = !isDelete && bytesToText(kv.value) === SERVES_V2;
    else if (parsed.kind === "hold") this.heldAt = isDelete ? 0 : kv.modRevision;
    else if (parsed.kind !== "gateway") return;
    // An entry without a lease is a copy, for example from `etcdctl make-mirror`, and would never expire.
    else if (isDelete || kv.lease === 0n) this.gateways.delete(parsed.id);
    else this.gateways.set(parsed.id, bytesToText(kv.value));
  }
}
