// What all workloads share.

import type { NodeExtern, StoreEvent } from "@kv/store";
import { keyOfStorePath, type KeyValue } from "@kv/store/internal";
import { newRequest, type Request } from "../../../packages/server/src/entries/v2/request.ts";
import type { Result } from "../../../packages/server/src/entries/v2/result.ts";
import type { SimCluster } from "../cluster.ts";
import type { World } from "../environment/world.ts";
import type { Incarnation } from "../machine.ts";
import type { Clients } from "./clients.ts";
import type { EventLog } from "./event-log.ts";

export interface WorkloadContext {
  readonly world: World;
  readonly cluster: SimCluster;
  readonly clients: Clients;
  readonly log: EventLog;
}

export function requestOf(method: Request["method"], path: string, fields: Partial<Request> = {}): Request {
  return Object.assign(newRequest(method, path), fields);
}

export function eventOf({ event }: Result): StoreEvent {
  if (event === null) throw new Error("the result is not an event");
  return event;
}

/** Reads a directory from the store of a member that is ready. */
export function read({ server }: Incarnation, path: string): NodeExtern {
  const result = server.do(requestOf("GET", path, { recursive: true, sorted: true }));
  if (result instanceof Promise) throw new Error("a member that is ready delayed a local read");
  return eventOf(result).node;
}

/** Returns the v3 key of each file of a member that is ready. */
export function keysOf(member: Incarnation): KeyValue[] {
  return filesOf(read(member, "/1")).map(({ key }) => member.server.v3.keys.get(keyOfStorePath(key)!)!);
}

/** Returns the files at and below a node. */
export function filesOf(node: NodeExtern): NodeExtern[] {
  return node.dir ? (node.nodes ?? []).flatMap(filesOf) : [node];
}
