import { bytesToText } from "@kv/shared/byte-strings";
import { Store } from "../../src/store.ts";
import type { KeyChange } from "../../src/flat/key-changes.ts";
import { boundsOf } from "../../src/flat/key-walk.ts";
import type {
  DeleteRangeRequest,
  FlatTxn,
  FlatTxnResponse,
  RangeResponse,
  KeyRange,
  PutRequest,
  RangeRequest,
  RequestOp,
} from "../../src/flat/requests.ts";

export const ALL = { key: "\0", rangeEnd: "\0" };
export const FILE = { dir: false, expiration: null, refresh: false };

export function newStore(featureLevel = 3): Store {
  const store = new Store({ namespaces: ["/0", "/1"], now: () => 0n });
  store.featureLevel = featureLevel;
  store.limitHistory(2 ** 28);
  store.changes.limit(2 ** 28);
  return store;
}

export function put(key: string, value = "v", rest: Partial<PutRequest> = {}): RequestOp {
  return {
    requestPut: { key, value, lease: null, prevKv: false, ignoreValue: false, ignoreLease: false, ...rest },
  };
}

export function del(key: string, rangeEnd = "", rest: Partial<DeleteRangeRequest> = {}): RequestOp {
  return { requestDeleteRange: { key, rangeEnd, prevKv: false, ...rest } };
}

export function range(request: KeyRange & Partial<RangeRequest>): RequestOp {
  const numbers = { limit: 0, revision: 0, sortOrder: 0, sortTarget: 0 };
  const filters = { minModRevision: 0, maxModRevision: 0, minCreateRevision: 0, maxCreateRevision: 0 };
  const flags = { serializable: false, keysOnly: false, countOnly: false };
  return { requestRange: { ...numbers, ...filters, ...flags, ...request } };
}

export function txn(...success: RequestOp[]): FlatTxn {
  return { compare: [], success, failure: [] };
}

export function apply(store: Store, ...operations: RequestOp[]): FlatTxnResponse {
  const mayAttach = (id: string): boolean => store.leases.get(id, null) !== null;
  const result = store.flat.apply(txn(...operations), { mayAttach, wantsResults: true });
  if (typeof result === "string") throw new Error(result);
  return result;
}

/** Runs a generator to its end, and calls `between` at each pause. */
export function run<T>(slices: Generator<void, T, void>, between?: () => void): T {
  for (let step = slices.next(); ; step = slices.next()) {
    if (step.done === true) return step.value;
    between?.();
  }
}

export function read(
  store: Store,
  request: KeyRange & Partial<RangeRequest>,
  between?: () => void,
): RangeResponse {
  const result = run(store.flat.read(txn(range(request))), between);
  if (typeof result === "string") throw new Error(result);
  return result.responses[0]!.responseRange!;
}

export function changesSince(store: Store, revision: number, keys: KeyRange = ALL): KeyChange[] {
  const changes: KeyChange[] = [];
  for (const group of store.flat.groupsFrom(revision + 1)) {
    const items = group.changes(boundsOf(keys));
    let step = items.next();
    for (; step.done !== true; step = items.next()) if (step.value !== null) changes.push(step.value);
    if (!step.value) throw new Error("compacted");
  }
  return changes;
}

export function pathsOf(store: Store): string[] {
  return [...store.walk("/1")].slice(1).map(({ path, value }) => path.slice(2) + (value === null ? "/" : ""));
}

export function bytesOf(frozen: ReturnType<Store["freeze"]>): Uint8Array {
  const chunks = [...frozen.slices()].filter((chunk) => chunk !== null);
  return chunks.length === 1 ? chunks[0]! : Uint8Array.from(chunks.flatMap((chunk) => [...chunk]));
}

export function textOf(frozen: ReturnType<Store["freeze"]>): string {
  return [...frozen.slices()].map((chunk) => (chunk === null ? "" : bytesToText(chunk))).join("");
}
