// Records the index floor of the latest recovery, so that clients need not infer a recovery from the index.
//
// The epoch shares the key of the floor agreement. It reaches other members only in a snapshot or through that
// agreement, so every release at level 1 has the same state. Reading it is on the hot path.

import type { Store } from "@kv/store";
import { AGREEMENT_PATH } from "./floor-agreement.ts";

let lastParsed = { value: "", floor: 0 };

/** Raises the index of a recovered store to `floor`, which must exceed it. Save a snapshot afterwards. */
export function startEpoch(store: Store, floor: number): void {
  // No store is at index 0 after this write, so the value starts no agreement.
  store.set(AGREEMENT_PATH, { dir: false, value: `0/${floor}`, expiration: null, refresh: false });
  store.skipTo(floor);
}

/** Returns the index at which the store continued after its latest recorded recovery, or 0. */
export function recoveryEpochOf(store: Store): number {
  const value = store.peek(AGREEMENT_PATH) ?? "";
  if (value !== lastParsed.value) lastParsed = { value, floor: Number(value.split("/", 2)[1] ?? 0) };
  const { floor } = lastParsed;
  return floor <= store.index ? floor : 0; // An agreement can be pending or cancelled.
}
