// Writes, edits and loads snapshots in etcd's format.

import { createHash } from "node:crypto";
import { closeSync, mkdtempSync, openSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Store } from "@kv/store";
import type { PutRequest } from "@kv/store/internal";
import { readBolt } from "../../src/backend/bolt-reader.ts";
import { measureBolt, writeBolt } from "../../src/backend/bolt-writer.ts";
import { DatabaseWriter } from "../../src/backend/database-writer.ts";
import { NAMESPACES } from "../../src/cluster/cluster.ts";
import { PUT_REQUEST } from "../../src/entries/v3/key-messages.ts";
import {
  encodeEtcdSnapshot,
  readEtcdSnapshot,
  type EtcdSnapshot,
} from "../../src/maintenance/etcd-snapshot.ts";

export const ORIGIN = {
  level: 3,
  clusterId: "c1",
  raftIndex: 40,
  raftTerm: 3,
  time: "2026-01-02T03:04:05.000Z",
};

const NAMES = [
  "auth",
  "authRoles",
  "authUsers",
  "key",
  "kvLeases",
  "kvMeta",
  "kvNodes",
  "lease",
  "members",
  "meta",
] as const;

export type Buckets = Record<(typeof NAMES)[number], (readonly [Buffer, Buffer])[]>;

export function newStore(): Store {
  return Object.assign(new Store({ namespaces: NAMESPACES, now: () => 0n }), { featureLevel: 3 });
}

/** Writes a file, or a directory for null. The TTL counts from the time of the snapshot. */
export function set(store: Store, path: string, value: string | null, ttl: number | null = null): void {
  const expiration = ttl === null ? null : BigInt(Date.parse(ORIGIN.time) + ttl * 1_000) * 1_000_000n;
  store.set(path, { dir: value === null, value: value ?? "", expiration, refresh: false });
}

/** Writes v3 keys in one revision. */
export function put(store: Store, ...puts: Partial<PutRequest>[]): void {
  const success = puts.map((one) => ({ requestPut: { ...PUT_REQUEST.empty(), ...one } }));
  const mayAttach = (id: string) => store.leases.get(id, null) !== null;
  store.flat.apply({ compare: [], success, failure: [] }, { mayAttach, wantsResults: false });
}

/** Calls `between` at each pause. */
export async function snapshotOf(store: Store, between = (): void => {}): Promise<Buffer> {
  const database = new DatabaseWriter(store, { ...ORIGIN, index: store.index });
  const blobs: Buffer[] = [];
  for await (const { blob } of encodeEtcdSnapshot(database, async () => between()))
    blobs.push(Buffer.from(blob));
  database.view.close();
  return Buffer.concat(blobs);
}

export function load(snapshot: Buffer): EtcdSnapshot {
  return withFile(snapshot, readEtcdSnapshot);
}

export function bucketsOf(snapshot: Buffer): Buckets {
  return withFile(snapshot, (file) =>
    readBolt(file, (open) => Object.fromEntries(NAMES.map((name) => [name, [...open(name)]])) as Buckets),
  );
}

export function fileOf(buckets: Partial<Buckets>): Buffer {
  const sources = Object.fromEntries(Object.entries(buckets).map(([name, records]) => [name, () => records]));
  for (const measuring = measureBolt(sources); ;) {
    const step = measuring.next();
    if (step.done === true)
      return withChecksum(
        Buffer.concat(Array.from(writeBolt(sources, step.value), (page) => Buffer.from(page))),
      );
  }
}

export function withChecksum(database: Buffer): Buffer {
  return Buffer.concat([database, createHash("sha256").update(database).digest()]);
}

function withFile<T>(content: Buffer, read: (file: number) => T): T {
  const directory = mkdtempSync(join(tmpdir(), "kv-snapshot-"));
  const file = openSync(join(directory, "db"), "w+");
  try {
    writeFileSync(file, content);
    return read(file);
  } finally {
    closeSync(file);
    rmSync(directory, { recursive: true });
  }
}
