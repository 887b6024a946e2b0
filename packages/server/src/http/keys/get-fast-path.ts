// Reads of one file after the other, as most clients send them: only the path changes. Hot path.

import { MAX_PATH_DEPTH } from "@kv/store";
import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import type { Guard } from "../../auth/guard.ts";
import type { Server } from "../../server-api.ts";
import type { KeyMethodMetrics } from "./key-metrics.ts";
import { KEYS_NAMESPACE } from "./parse-key-request.ts";
import { readFileJson } from "./write-key-event.ts";

const PREFIX = "/v2/keys";

/**
 * Keys that mean what they look like: nothing to decode, to clean or to redirect, no query. Longer ones may have too
 * many levels.
 */
const PLAIN_PATH = new RegExp(`^${PREFIX}(?:/[A-Za-z0-9_~$+,:;=@!*'()-][A-Za-z0-9_~$+,:;=@!*'().-]*)+$`);

/** Longer values are answered by who keeps them quoted. */
const VALUE_UNITS_MAX = 4_096;

/** What a plain read needs of the handler of keys. */
export interface PlainReadsDeps {
  readonly server: Server;
  readonly guard: Pick<Guard, "isEnabled">;
  readonly metrics: KeyMethodMetrics;
  readonly headers: (etcdIndex: number) => HttpHeaders;
}

/**
 * Answers plain reads by their path alone, byte for byte as the handler does; null: the handler has to. null instead of
 * a function: this server has no quick way to a file.
 */
export function plainReads(deps: PlainReadsDeps): NonNullable<HttpResponse["again"]> | null {
  const { server, guard, metrics, headers } = deps;
  if (server.file === undefined) return null;
  return (rawPath) => {
    if (guard.isEnabled || rawPath.length > MAX_PATH_DEPTH || !PLAIN_PATH.test(rawPath)) return null;
    const startMs = performance.now();
    const key = rawPath.slice(PREFIX.length);
    const file = server.file?.(KEYS_NAMESPACE + key, VALUE_UNITS_MAX) ?? null;
    if (file === null) return null;
    metrics.received++;
    const response = { status: 200, headers: headers(server.etcdIndex), body: readFileJson(key, file) };
    metrics.durations.observe((performance.now() - startMs) / 1_000);
    return response;
  };
}
