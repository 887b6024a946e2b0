// What all workloads share.

import type { NodeExtern, StoreEvent } from "@kv/store";
import { newRequest, type Request } from "../../src/entries/v2/request.ts";
import type { Result } from "../../src/server-api.ts";
import type { SimCluster } from "../cluster.ts";
import type { World } from "../environment/world.ts";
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

/** Returns the files at and below a node. */
export function filesOf(node: NodeExtern): NodeExtern[] {
  return node.dir ? (node.nodes ?? []).flatMap(filesOf) : [node];
}
