// Forwards watches to etcd's v2 API and cancels them at cutover. The cutover may be a year away, so a
// finished watch must leave nothing attached to its signal.

import type { HttpHandler, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { onResponseEnd } from "../http/on-response-end.ts";

/** Forwards `request` and aborts it when `cutover` is aborted. */
export async function forwardWatch(
  forward: HttpHandler,
  request: HttpRequest,
  cutover: AbortSignal,
): Promise<HttpResponse> {
  // Node.js 22 retains the result of AbortSignal.any while any source is alive, so `cutover` must not be a
  // source.
  const end = new AbortController();
  const abort = (): void => end.abort(cutover.reason);
  const unsubscribe = (): void => cutover.removeEventListener("abort", abort);
  if (cutover.aborted) abort();
  else cutover.addEventListener("abort", abort);
  request.signal.addEventListener("abort", unsubscribe, { once: true });
  try {
    const response = await forward(withSignal(request, AbortSignal.any([request.signal, end.signal])));
    return onResponseEnd(response, unsubscribe);
  } catch (error) {
    unsubscribe();
    throw error;
  }
}

/** Copies `request` with a different abort signal. */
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
