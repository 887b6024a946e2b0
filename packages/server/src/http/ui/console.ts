// Serves the web console's static files, which are compressed at build time.

import { gunzipSync } from "node:zlib";
import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { methodNotAllowed, notFound } from "../encoding/responses.ts";

/** Configuration of the web console. */
export interface Console {
  /**
   * Hides the write controls. This prevents mistakes but is not access control: users can still call the API.
   */
  readonly isReadOnly: boolean;
  /** Loads the files. Called on the first request, and again after a failure. */
  readonly load: () => Promise<ConsoleFiles>;
}

/** The files of a console build. */
export interface ConsoleFiles {
  /** Unique build ID. */
  readonly build: string;
  /** Gzipped contents by file name, such as `index.html`. */
  readonly files: ReadonlyMap<string, Uint8Array>;
}

/** Header with the server's build ID, which lets a page from another build prompt for a reload. */
export const BUILD_HEADER = "X-Kv-Console";

const START_PAGE = "index.html";

const TYPES: ReadonlyMap<string, string> = new Map([
  ["html", "text/html; charset=utf-8"],
  ["js", "text/javascript; charset=utf-8"],
  ["css", "text/css; charset=utf-8"],
  ["svg", "image/svg+xml"],
  ["txt", "text/plain; charset=utf-8"],
]);

/** Forbids external resources, inline code and framing. */
export const SECURITY_HEADERS: HttpHeaders = [
  [
    "Content-Security-Policy",
    "default-src 'none'; script-src 'self'; worker-src 'self'; style-src 'self'; connect-src 'self'; " +
      "img-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
      "require-trusted-types-for 'script'; trusted-types kv",
  ],
  ["X-Content-Type-Options", "nosniff"],
  ["Referrer-Policy", "no-referrer"],
  ["Cross-Origin-Resource-Policy", "same-origin"],
];

/** Serves a file. `name` is the path after `/ui/`. */
export function fileResponse(
  { build, files }: ConsoleFiles,
  request: HttpRequest,
  name: string,
): HttpResponse {
  const fileName = name === "" ? START_PAGE : name;
  const packed = files.get(fileName);
  const type = TYPES.get(fileName.slice(fileName.lastIndexOf(".") + 1));
  if (packed === undefined || type === undefined) return notFound();
  if (request.method !== "GET" && request.method !== "HEAD") return methodNotAllowed("HEAD,GET");
  // The ETag is weak because it covers both the gzipped and the plain form.
  const tag = `W/"${build}"`;
  const headers: HttpHeaders = [
    ["Content-Type", type],
    ["ETag", tag],
    ["Cache-Control", "no-cache"],
    ["Vary", "Accept-Encoding"],
    ...SECURITY_HEADERS,
  ];
  if (isKnown(request.header("if-none-match"), tag)) return { status: 304, headers, body: null };
  if (!acceptsGzip(request.header("accept-encoding")))
    return { status: 200, headers, body: gunzipSync(packed) };
  return { status: 200, headers: [...headers, ["Content-Encoding", "gzip"]], body: packed };
}

function isKnown(header: string | undefined, tag: string): boolean {
  return (header ?? "").split(",").some((known) => known.trim() === tag);
}

function acceptsGzip(header: string | undefined): boolean {
  return /(?:^|,)\s*(?:gzip|\*)\s*(?:;\s*q=(?!0(?:\.0*)?\s*(?:,|$))|,|$)/i.test(header ?? "");
}
