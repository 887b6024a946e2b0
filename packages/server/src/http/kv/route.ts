// The types through which a feature adds routes to the /kv/ API.

import type { HttpResponse } from "@kv/rafthttp/http";
import type { Guard } from "../../auth/authorizer.ts";
import type { Logger } from "../../logger.ts";
import type { Server } from "../../server-api.ts";
import type { StreamMetrics } from "../../streams/metrics.ts";
import type { KvCall } from "./call.ts";

/** Dependencies of the /kv/ routes. */
export interface KvDeps {
  readonly server: Server;
  readonly guard: Guard;
  readonly logger: Logger;
  /** Returns the wall clock in Unix nanoseconds. */
  readonly now: () => bigint;
  /** Aborted when the process begins a graceful shutdown. */
  readonly shutdown?: AbortSignal | undefined;
  readonly streamMetrics?: StreamMetrics | undefined;
}

/** One method at one path. */
export interface Route {
  readonly method: "GET" | "PUT" | "POST" | "DELETE";
  /** The full path. It may have one parameter: `:name` for one component, or a trailing `/*` for the rest. */
  readonly path: string;
  /** The name under which `GET /kv/features` lists the route. */
  readonly feature?: string;
  /** Serves the route, or throws `EtcdError` or `KvError`. Null if the server lacks the capability. */
  readonly handle: ((call: KvCall) => HttpResponse | Promise<HttpResponse>) | null;
}
