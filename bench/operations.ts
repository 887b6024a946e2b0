// Defines the operations and the keys they need. The requests themselves are in load.lua.

import { keys, put } from "../apps/kvd/test/harness/keys.ts";

/** A directory of keys named 0, 1, 2 and so on. */
interface Filling {
  readonly directory: string;
  readonly count: number;
  readonly sizeBytes: number;
}

interface OperationPlan {
  readonly filling: Filling | null;
  /** Whether it goes through raft, which makes the cluster size relevant. */
  readonly isReplicated: boolean;
  /** Set for small reads, which are comparable with the floor. */
  readonly hasFloor?: true;
  /** Set if it creates keys. They are deleted after each sample. */
  readonly grows?: true;
  /** The default connection count. If absent, the whole sweep runs. */
  readonly connections?: number;
}

const SMALL: Filling = { directory: "/bench", count: 1_000, sizeBytes: 64 };
const LARGE: Filling = { directory: "/bench-64k", count: 1_000, sizeBytes: 65_536 };
const LIST: Filling = { directory: "/bench-list", count: 10_000, sizeBytes: 64 };

const PLANS = {
  get: { filling: SMALL, isReplicated: false, hasFloor: true },
  miss: { filling: null, isReplicated: false, connections: 64 },
  qget: { filling: SMALL, isReplicated: true, hasFloor: true },
  put: { filling: SMALL, isReplicated: true },
  cas: { filling: SMALL, isReplicated: true, connections: 64 },
  create: { filling: null, isReplicated: true, grows: true, connections: 64 },
  post: { filling: null, isReplicated: true, grows: true, connections: 64 },
  // Responses are 1 MB, so a few connections saturate the CPUs. With more, unfinished responses at the end of
  // a sample would inflate the CPU time per request.
  list: { filling: LIST, isReplicated: false, connections: 4 },
  get64k: { filling: LARGE, isReplicated: false, connections: 16 },
  put64k: { filling: LARGE, isReplicated: true, connections: 16 },
  mixed: { filling: SMALL, isReplicated: true, connections: 64 },
} as const satisfies Readonly<Record<string, OperationPlan>>;

export type Operation = keyof typeof PLANS;

/** All operations, in the order of the table. */
export const OPERATIONS = Object.keys(PLANS) as readonly Operation[];

export function planOf(operation: Operation): OperationPlan {
  return PLANS[operation];
}

/** Concurrent writers. Filling the list sequentially would take 30 s on three members. */
const WRITERS = 50;

/** Creates the keys that the operation reads or overwrites. */
export async function fill(url: string, operation: Operation): Promise<void> {
  const { filling } = planOf(operation);
  if (filling === null) return;
  const value = "v".repeat(filling.sizeBytes);
  let next = 0;
  const writer = async (): Promise<void> => {
    while (next < filling.count) await put(url, `${filling.directory}/${next++}`, value);
  };
  await Promise.all(Array.from({ length: WRITERS }, writer));
}

/** Deletes a sample's directory. @throws {Error} if it is missing, which means the sample wrote nothing. */
export async function removeAll(url: string, directory: string): Promise<void> {
  const { status, body } = await keys("DELETE", url, `${directory}?recursive=true`);
  if (status !== 200) throw new Error(`DELETE ${directory} returned ${status}: ${JSON.stringify(body)}`);
}
