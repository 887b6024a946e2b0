// The web console's private API: key names, search, counts, the current user and cluster status. These paths
// are tied to the console build and may change.

import type { HttpHeaders, HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import { ErrorCode, EtcdError } from "@kv/store";
import type { Authorizer } from "../../auth/authorizer.ts";
import type { Logger } from "../../runtime/logger.ts";
import type { ReaderBudget } from "../reader-budget.ts";
import type { Server } from "../../api/server-api.ts";
import { newRequest } from "../../entries/v2/request.ts";
import { parseKeyRequest } from "../v2/keys/parse-key-request.ts";
import {
  clusterIdHeader,
  internalError,
  JSON_TYPE,
  keyErrorResponse,
  methodNotAllowed,
  notFound,
} from "../responses.ts";
import { clusterView } from "./cluster-view.ts";
import { SECURITY_HEADERS } from "./console.ts";
import { Search } from "./search.ts";
import { Walker, type NodeVisitor } from "./walk.ts";

const TEXT_LIMIT_UNITS = 1_000;
/** Directories with more entries than this get no value previews. */
const PREVIEWS_MAX = 200;
const PREVIEW_UNITS = 200;
/** A string header and an array slot. */
const NAME_BYTES = 32;

/** Dependencies of the `/ui/api` handler. */
export interface ConsoleApiDeps {
  readonly authorizer: Authorizer;
  readonly logger: Logger;
  readonly now: () => bigint;
  readonly readers: ReaderBudget;
  readonly isReadOnly: boolean;
}

type Handler = (request: HttpRequest, key: string) => HttpResponse | Promise<HttpResponse>;

/** Serves all paths under `/ui/api`. */
export class ConsoleApi {
  readonly #server: Server;
  readonly #deps: ConsoleApiDeps;
  readonly #walker = new Walker();
  /** Routes that take a key. For example, `/names/a/b` refers to the key `/a/b`. */
  readonly #aboutKeys: ReadonlyMap<string, Handler> = new Map<string, Handler>([
    ["names", (request, key) => this.#names(request, key)],
    ["count", (request, key) => this.#count(request, key)],
    ["find", (request, key) => this.#find(request, key)],
  ]);

  constructor(server: Server, deps: ConsoleApiDeps) {
    this.#server = server;
    this.#deps = deps;
  }

  /** Handles the `path` after `/ui/api/` and adds `headers` to the response. */
  async handle(request: HttpRequest, path: string, headers: HttpHeaders): Promise<HttpResponse> {
    const response = await this.#respond(request, path);
    return {
      ...response,
      headers: [...response.headers, ["Cache-Control", "no-store"], ...SECURITY_HEADERS, ...headers],
    };
  }

  async #respond(request: HttpRequest, path: string): Promise<HttpResponse> {
    const slash = path.indexOf("/");
    const name = slash < 0 ? path : path.slice(0, slash);
    const aboutKey = this.#aboutKeys.get(name);
    if (aboutKey === undefined && path !== "me" && path !== "cluster") return notFound();
    if (request.method !== "GET") return methodNotAllowed("GET");
    try {
      if (path === "me") return await this.#me(request);
      if (aboutKey === undefined) return this.#json(await clusterView(this.#server));
      return await aboutKey(request, slash < 0 ? "" : path.slice(slash));
    } catch (error) {
      if (error instanceof EtcdError) return keyErrorResponse(error, this.#server.clusterId);
      this.#deps.logger.error("console request failed unexpectedly", {
        code: "request-failed",
        error: String(error),
      });
      return internalError();
    }
  }

  async #me(request: HttpRequest): Promise<HttpResponse> {
    const identity = await this.#deps.authorizer.identify(request.header("authorization"), request);
    const { isReadOnly } = this.#deps;
    return this.#json({ ...identity, isReadOnly, index: this.#server.etcdIndex });
  }

  /**
   * Lists child names, with a trailing slash for directories, or null for a file. Small directories include
   * value previews in the same order.
   */
  async #names(request: HttpRequest, key: string): Promise<HttpResponse> {
    const names: string[] = [];
    const beginnings: (string | null)[] = [];
    let isRoot = true;
    let isFile = false;
    let sizeBytes = 0;
    const index = await this.#walk(request, key, false, {
      sizeBytes: () => sizeBytes,
      node(name, value) {
        sizeBytes += NAME_BYTES + name.length;
        if (isRoot) isFile = value !== null;
        else {
          names.push(JSON.stringify(value === null ? `${name}/` : name));
          if (names.length <= PREVIEWS_MAX) beginnings.push(value?.slice(0, PREVIEW_UNITS) ?? null);
        }
        isRoot = false;
      },
    });
    if (isFile) return this.#json({ index, names: null });
    const shown = names.length > PREVIEWS_MAX ? "null" : JSON.stringify(beginnings);
    return this.#jsonText(`{"index":${index},"names":[${names.join(",")}],"beginnings":${shown}}`);
  }

  async #count(request: HttpRequest, key: string): Promise<HttpResponse> {
    const count = { keys: 0, directories: -1 };
    const index = await this.#walk(request, key, true, {
      node: (_, value) => void (value === null ? count.directories++ : count.keys++),
    });
    return this.#json({ index, keys: count.keys, directories: Math.max(0, count.directories) });
  }

  async #find(request: HttpRequest, key: string): Promise<HttpResponse> {
    const text = new URLSearchParams(request.query).get("text") ?? "";
    if (text === "" || text.length > TEXT_LIMIT_UNITS) {
      throw new EtcdError(ErrorCode.InvalidField, `text must have 1 to ${TEXT_LIMIT_UNITS} characters`, 0);
    }
    const search = new Search(text, key.replace(/\/$/, ""));
    await this.#walk(request, key, true, search);
    return this.#json({ hits: search.hits, hasMore: search.hasMore });
  }

  /** Walks a key with the same permission checks as `GET /v2/keys`. Returns the store index of the read. */
  async #walk(request: HttpRequest, key: string, recursive: boolean, visitor: NodeVisitor): Promise<number> {
    const access = { key, isWrite: false, recursive };
    if (!(await this.#deps.authorizer.mayAccess(request.header("authorization"), access, request))) {
      throw new EtcdError(ErrorCode.Unauthorized, "Insufficient credentials", 0);
    }
    const { path } = parseKeyRequest({ method: "GET", key, query: "", form: null }, this.#deps.now).request;
    const read = newRequest("GET", path);
    read.recursive = recursive;
    const { event, listing } = await this.#server.do(read);
    const seen = event ?? listing;
    if (seen === null) return 0;
    const holder = {
      get retainedBytes() {
        return (listing?.retainedBytes ?? 0) + (visitor.sizeBytes?.() ?? 0);
      },
    };
    await this.#deps.readers.during(request, holder, this.#walker.walk(seen, visitor, request.signal));
    return "slices" in seen ? seen.index : seen.etcdIndex;
  }

  #json(value: object): HttpResponse {
    return this.#jsonText(JSON.stringify(value));
  }

  #jsonText(text: string): HttpResponse {
    return { status: 200, headers: [JSON_TYPE, clusterIdHeader(this.#server.clusterId)], body: `${text}\n` };
  }
}
