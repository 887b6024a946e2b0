// Requests that wait for changes and are passed on to etcd. They are given up when the keys move, which may be in a year, and
// until then nothing of those that have ended may stay.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { tellingItsEnd } from "./watched-body.ts";

/** Passes `request` on as long as `moved` is not aborted. */
export async function passPollOn(
  passOn: HttpHandler,
  request: HttpRequest,
  moved: AbortSignal,
): Promise<HttpResponse> {
  // Node 22 keeps what AbortSignal.any returns as long as one of its sources lives: `moved` must be none of them.
  const end = new AbortController();
  const giveUp = (): void => end.abort(moved.reason);
  const forget = (): void => moved.removeEventListener("abort", giveUp);
  if (moved.aborted) giveUp();
  else moved.addEventListener("abort", giveUp);
  request.signal.addEventListener("abort", forget, { once: true });
  try {
    const response = await passOn(withSignal(request, AbortSignal.any([request.signal, end.signal])));
    return tellingItsEnd(response, forget);
  } catch (error) {
    forget();
    throw error;
  }
}

/** The same request, but given up at a signal. */
function withSignal(request: HttpRequest, signal: AbortSignal): HttpRequest {
  const { method, path, rawPath, query, headers, remote } = request;
  return {
    method,
    path,
    rawPath,
    query,
    headers,
    remote,
    header: (name) => request.header(name),
    body: (limit) => request.body(limit),
    latin1: (limit) => request.latin1(limit),
    chunks: request.chunks,
    signal,
  };
}
