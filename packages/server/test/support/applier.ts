// A test harness for the applier, without raft, disk or network.

import { ConfChangeType, EntryType, parseNodeId, type ConfChange, type Entry, type NodeId } from "@kv/raft";
import { Store } from "@kv/store";
import { Cluster } from "../../src/cluster/cluster.ts";
import { encodeMemberContext } from "../../src/cluster/member.ts";
import { RELEASE } from "../../src/config/config.ts";
import { IdGenerator } from "../../src/propose/id-generator.ts";
import { encodeRequest } from "../../src/entries/v2/request-codec.ts";
import { newRequest, type Request } from "../../src/entries/v2/request.ts";
import { Wait } from "../../src/propose/wait.ts";
import type { Member } from "../../src/api/server-api.ts";
import type { Result } from "../../src/entries/v2/result.ts";
import { Applier } from "../../src/apply/applier.ts";

/** Member IDs. */
export const A: NodeId = parseNodeId("a");
export const B: NodeId = parseNodeId("b");

/** Applies entries to a store and records the observer's notifications. */
export class Replica {
  readonly store: Store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  readonly notifications: string[] = [];
  readonly versions: string[] = [];
  readonly cluster: Cluster = new Cluster(parseNodeId("c"), this.store, {
    onVersion: (version) => this.versions.push(version),
    ownVersion: RELEASE.version,
    forgetsNewerVersions: false,
  });
  readonly ids: IdGenerator = new IdGenerator(A, 1);
  readonly requests: Wait<Request, Result> = new Wait();
  readonly confChanges: Map<string, (outcome: unknown) => void> = new Map();
  readonly applier: Applier;
  #index: number;

  /** `applied` is the position of the snapshot that the test will load into the store. */
  constructor(applied: { readonly index: number; readonly term: number } = { index: 0, term: 0 }) {
    this.#index = applied.index;
    this.applier = new Applier(
      {
        now: () => 0,
        store: this.store,
        cluster: this.cluster,
        ids: this.ids,
        requests: this.requests,
        membership: {
          settle: (id, outcome) => {
            this.confChanges.get(id)?.(outcome);
            this.confChanges.delete(id);
          },
        },
        members: {
          memberAdded: (member) => this.notifications.push(`added ${member.id}`),
          memberUpdated: (member) =>
            this.notifications.push(`updated ${member.id} ${member.peerUrls.join(",")}`),
          memberRemoved: (id) => this.notifications.push(`removed ${id}`),
        },
        onForeignEntry: (index) => this.notifications.push(`foreign ${index}`),
      },
      applied,
    );
  }

  apply(request: Partial<Request> & Pick<Request, "method" | "path">): void {
    this.applyData(encodeRequest({ ...newRequest(request.method, request.path), ...request }));
  }

  applyData(data: Uint8Array | null): void {
    this.applier.apply([this.#entry(EntryType.Normal, data)]);
  }

  change(change: Partial<ConfChange> & Pick<ConfChange, "type" | "nodeId">): ConfChange {
    this.applier.apply([this.#entry(EntryType.ConfChange, new Uint8Array(1))]);
    return this.applier.applyConfChange({ id: "0", context: null, ...change });
  }

  add(member: Member): ConfChange {
    return this.change({
      type: ConfChangeType.AddNode,
      nodeId: member.id,
      context: encodeMemberContext(member),
    });
  }

  value(path: string): string | null {
    return this.store.get(path, { recursive: false, sorted: false }).node.value;
  }

  #entry(type: EntryType, data: Uint8Array | null): Entry {
    return { type, term: 1, index: ++this.#index, data };
  }
}
