// Fast path for consecutive GETs of single keys that differ only in the path. Hot path.

import { MAX_PATH_DEPTH } from "@kv/store/internal";
import type { HttpHeaders, HttpResponse } from "@kv/rafthttp/http";
import type { Authorizer } from "../../../auth/authorizer.ts";
import type { MemberServer } from "../../../api/server-api.ts";
import type { KeyMethodMetrics } from "./key-metrics.ts";
import { KEYS_NAMESPACE } from "../../../entries/v2/request.ts";
import { readFileJson } from "./write-key-event.ts";

const PREFIX = "/v2/keys";

/**
 * Matches paths that need no decoding, cleaning or redirect and have no query. The caller checks the length,
 * because a long path may exceed the depth limit.
 */
const PLAIN_PATH = new RegExp(`^${PREFIX}(?:/[A-Za-z0-9_~$+,:;=@!*'()-][A-Za-z0-9_~$+,:;=@!*'().-]*)+$`);

/** Longer values take the normal path, which caches their quoted form. */
const VALUE_UNITS_MAX = 4_096;

/** What the fast path needs from the keys handler. */
export interface PlainReadsDeps {
  readonly server: MemberServer;
  readonly authorizer: Pick<Authorizer, "isEnabled">;
  readonly metrics: KeyMethodMetrics;
  readonly headers: (etcdIndex: number) => HttpHeaders;
}

/**
 * Returns a function that serves a GET from its path alone, with the same bytes as the handler, or returns
 * null to fall back.
 */
export function getFastPath(deps: PlainReadsDeps): NonNullable<HttpResponse["again"]> {
  const { server, authorizer, metrics, headers } = deps;
  return (rawPath) => {
    if (authorizer.isEnabled || rawPath.length > MAX_PATH_DEPTH || !PLAIN_PATH.test(rawPath)) return null;
    const startMs = performance.now();
    const key = rawPath.slice(PREFIX.length);
    const file = server.file(KEYS_NAMESPACE + key, VALUE_UNITS_MAX);
    if (file === null) return null;
    metrics.received++;
    const response = { status: 200, headers: headers(server.etcdIndex), body: readFileJson(key, file) };
    metrics.durations.observe((performance.now() - startMs) / 1_000);
    return response;
  };
}
