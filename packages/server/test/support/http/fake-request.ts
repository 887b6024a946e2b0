// Socketless requests for handler tests.

import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { parseTarget } from "../../../../http/src/engine/target.ts";

/** Optional parts of a fake request. */
export interface FakeRequestOptions {
  readonly headers?: Readonly<Record<string, string>>;
  /** Sent as a form unless `headers` sets a Content-Type. */
  readonly body?: string;
  readonly signal?: AbortSignal;
}

/** Builds a request as an engine would. */
export function fakeRequest(method: string, url: string, options: FakeRequestOptions = {}): HttpRequest {
  const target = parseTarget(url);
  if (target === null) throw new Error(`not a target: ${url}`);
  const form = options.body === undefined ? {} : { "content-type": "application/x-www-form-urlencoded" };
  const headers: Readonly<Record<string, string>> = { ...form, ...options.headers };
  const bytes = Buffer.from(options.body ?? "");
  return {
    method,
    ...target,
    header: (name) => headers[name],
    headers: Object.entries(headers),
    body: () => Promise.resolve(bytes),
    latin1: () => Promise.resolve(bytes.toString("latin1")),
    chunks: (async function* () {
      yield bytes;
    })(),
    remote: { address: "127.0.0.1" },
    signal: options.signal ?? new AbortController().signal,
  };
}

/** Returns the first value of a response header. The name is case-sensitive. */
export function headerOf(response: HttpResponse, name: string): string | undefined {
  return response.headers.find(([candidate]) => candidate === name)?.[1];
}

/** Reads the whole body as text. */
export async function bodyOf({ body }: HttpResponse): Promise<string> {
  if (typeof body === "string") return body;
  const chunks: Buffer[] = [];
  for await (const chunk of body instanceof Uint8Array ? [body] : (body ?? []))
    chunks.push(Buffer.from(chunk));
  return Buffer.concat(chunks).toString("utf8");
}
