// HTTP handler for /v2/auth: enabling auth, users and roles. The rules live in ../auth/. This file checks the
// method, permissions and body in the same order as etcd, and builds the responses.

import type { Logger } from "@kv/http";
import { HttpBodyError, type HttpHeaders, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { bytesToText, EtcdError } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import type { z } from "zod";
import { audit } from "../../auth/access/audit-record.ts";
import { AuthError, type AuthErrorCode } from "../../auth/accounts/auth-error.ts";
import {
  roleNotFound,
  userNotFound,
  type AuthStore,
  type Completion,
} from "../../auth/management/auth-store.ts";
import { decodeJson } from "../../auth/accounts/go-json.ts";
import type { Authorizer } from "../../auth/authorizer.ts";
import { isEmpty } from "../../auth/accounts/permissions.ts";
import { roleSchema, userChangeSchema } from "../../auth/accounts/record-schemas.ts";
import { roleJson, type Role } from "../../auth/accounts/role.ts";
import { userJson, type User } from "../../auth/accounts/user.ts";
import type { Server } from "../../api/server-api.ts";
import { isLowerRelease } from "../../cluster/versions.ts";
import { completing } from "../../propose/pending-write.ts";
import { logChange } from "../call/audit-log.ts";
import {
  clusterIdHeader,
  internalError,
  JSON_TYPE,
  messageResponse,
  methodNotAllowed,
  noRootResponse,
  notFound,
} from "../encoding/responses.ts";
import { KeyForm } from "./keys/key-form.ts";
import { requestsQuorum } from "./keys/parse-key-request.ts";
import { drainBody } from "../call/drain-body.ts";
import { confirmRoot, NotRootError, requireRoot } from "../call/require-root.ts";
import { fromBodyError, withRejection } from "../../errors/rejection.ts";

/** The first cluster version in which all members support auth. */
const FIRST_VERSION = "2.1.0";

const BODY_SIZE_MAX_BYTES = 1_048_576;
const INVALID_JSON = "Invalid JSON in request body.";
const ITEM_METHODS = ["GET", "PUT", "DELETE"];

const STATUS: Readonly<Record<AuthErrorCode, number>> = {
  E_AUTH_INVALID: 400,
  E_AUTH_FORBIDDEN: 403,
  E_AUTH_NOT_FOUND: 404,
  E_AUTH_CONFLICT: 409,
};

/** Dependencies of the `/v2/auth` handler. */
export interface AuthHandlerDeps {
  readonly store: AuthStore;
  readonly authorizer: Authorizer;
  readonly logger: Logger;
}

type Handler = () => Promise<HttpResponse>;

/** Serves all paths under `/v2/auth`. */
export class AuthHandler {
  readonly #server: Server;
  readonly #store: AuthStore;
  readonly #authorizer: Authorizer;
  readonly #logger: Logger;
  readonly #headers: HttpHeaders;

  constructor(server: Server, deps: AuthHandlerDeps) {
    this.#server = server;
    this.#store = deps.store;
    this.#authorizer = deps.authorizer;
    this.#logger = deps.logger;
    this.#headers = [JSON_TYPE, clusterIdHeader(server.clusterId)];
  }

  /** Routes a request. `rest` is the clean path after `/v2/auth`. */
  handle(request: HttpRequest, rest: string): HttpResponse | Promise<HttpResponse> {
    const [, resource, name = "", ...more] = rest.split("/");
    const isKnown = resource === "users" || resource === "roles" || rest === "/enable";
    if (!isKnown) return notFound();
    const version = this.#server.clusterVersion;
    if (version === null || isLowerRelease(version, FIRST_VERSION)) {
      return messageResponse(500, "Not capable of accessing auth feature during rolling upgrades.");
    }
    if (rest === "/enable") return this.#enable(request);
    if (more.length > 1 || (more[0] ?? "") !== "") return messageResponse(400, "Invalid path");
    if (name === "") {
      const list = resource === "users" ? () => this.#listUsers(request) : () => this.#listRoles(request);
      return this.#asRoot(request, ["GET"], list);
    }
    return this.#asRoot(request, ITEM_METHODS, async () => {
      const isUser = resource === "users";
      if (request.method === "GET") return isUser ? this.#getUser(request, name) : this.#getRole(name);
      if (request.method === "PUT")
        return isUser ? this.#putUser(request, name) : this.#putRole(request, name);
      await drainBody(request);
      await confirmRoot(this.#authorizer, this.#server, request);
      return applyChange(request, this.#empty, (completion) =>
        isUser ? this.#store.deleteUser(name, completion) : this.#store.deleteRole(name, completion),
      );
    });
  }

  #enable(request: HttpRequest): HttpResponse | Promise<HttpResponse> {
    const state = (): HttpResponse => this.#json(200, `{"enabled":${this.#store.isEnabled}}`);
    if (isQuorumRead(request))
      return this.#server.readBarrier(request).then(state, (error: unknown) => this.#fail(error));
    if (request.method === "GET") return state();
    return this.#asRoot(request, ITEM_METHODS, async () => {
      await drainBody(request);
      await confirmRoot(this.#authorizer, this.#server, request);
      return applyChange(request, this.#empty, (completion) =>
        request.method === "PUT" ? this.#store.enable(completion) : this.#store.disable(completion),
      );
    });
  }

  /** Runs the handler if the method is in `methods` and the caller is root. Converts errors to responses. */
  async #asRoot(request: HttpRequest, methods: readonly string[], handler: Handler): Promise<HttpResponse> {
    if (!methods.includes(request.method)) return methodNotAllowed(methods.join(","));
    try {
      if (isQuorumRead(request)) await this.#server.readBarrier(request);
      await requireRoot(this.#authorizer, request);
      const response = await handler();
      if (request.method !== "GET" && response.status < 300)
        logChange(request, this.#logger, this.#server.etcdIndex);
      return response;
    } catch (error) {
      return this.#fail(error);
    }
  }

  async #listUsers(request: HttpRequest): Promise<HttpResponse> {
    const users = await this.#store.users();
    checkQuery(request);
    const json = users.map((user) => this.#userWithRolesJson(user));
    return this.#json(200, users.length === 0 ? '{"users":null}' : `{"users":[${json.join(",")}]}`);
  }

  async #listRoles(request: HttpRequest): Promise<HttpResponse> {
    const roles = await this.#store.roles();
    checkQuery(request);
    return this.#json(200, `{"roles":[${roles.map(roleJson).join(",")}]}`);
  }

  #getUser(request: HttpRequest, name: string): HttpResponse {
    const user = this.#store.user(name);
    if (user === null) throw userNotFound(name);
    checkQuery(request);
    for (const role of user.roles ?? []) if (this.#store.role(role) === null) throw roleNotFound(role);
    return this.#json(200, this.#userWithRolesJson(user));
  }

  async #putUser(request: HttpRequest, name: string): Promise<HttpResponse> {
    const change = await readBody(request, userChangeSchema);
    await confirmRoot(this.#authorizer, this.#server, request);
    if (change === null) return this.#message(400, INVALID_JSON);
    if (change.name !== name) return this.#message(400, "User JSON name does not match the name in the URL");
    const { roles, grant, revoke } = change;
    audit(request, { details: { roles, grant, revoke, setsPassword: change.password !== "" } });
    const hasRoles = (change.roles ?? []).length > 0;
    const put = (status: number, operation: "createUser" | "updateUser"): Promise<HttpResponse> =>
      applyChange<User>(
        request,
        (user) => this.#json(status, userJson({ ...user, password: "" })),
        (completion) => this.#store[operation](change, completion),
      );
    if (change.grant.length > 0 || change.revoke.length > 0) {
      if (hasRoles) return this.#message(400, "User JSON contains both roles and grant/revoke");
      return put(200, "updateUser");
    }
    // etcd returns 200 here, not 201
    if (hasRoles) return put(200, "createUser");
    return (await this.#store.hasUser(name)) ? put(200, "updateUser") : put(201, "createUser");
  }

  #getRole(name: string): HttpResponse {
    const role = this.#store.role(name);
    if (role === null) throw roleNotFound(name);
    return this.#json(200, roleJson(role));
  }

  async #putRole(request: HttpRequest, name: string): Promise<HttpResponse> {
    const role = await readBody(request, roleSchema);
    await confirmRoot(this.#authorizer, this.#server, request);
    if (role === null) return this.#message(400, INVALID_JSON);
    if (role.name !== name) return this.#message(400, "Role JSON name does not match the name in the URL");
    audit(request, { details: { permissions: role.permissions, grant: role.grant, revoke: role.revoke } });
    const isNew =
      (role.grant === null || isEmpty(role.grant)) && (role.revoke === null || isEmpty(role.revoke));
    if (isNew) {
      const created = (): HttpResponse => this.#json(201, roleJson(role));
      return applyChange(request, created, (completion) => this.#store.createRole(role, completion));
    }
    if (!isEmpty(role.permissions)) {
      return this.#message(400, "Role JSON contains both permissions and grant/revoke");
    }
    const updated = (result: Role): HttpResponse => this.#json(200, roleJson(result));
    return applyChange(request, updated, (completion) => this.#store.updateRole(role, completion));
  }

  /** Serializes a user with the roles that exist. */
  #userWithRolesJson(user: User): string {
    const roles = (user.roles ?? []).map((name) => this.#store.role(name)).filter((role) => role !== null);
    const rolesMember = roles.length === 0 ? "" : `,"roles":[${roles.map(roleJson).join(",")}]`;
    return `{"user":${quoteJson(user.name)}${rolesMember}}`;
  }

  #json(status: number, json: string): HttpResponse {
    return { status, headers: this.#headers, body: `${json}\n` };
  }

  readonly #empty = (): HttpResponse => ({ status: 200, headers: this.#headers, body: null });

  #message(status: number, message: string): HttpResponse {
    return messageResponse(status, message, [clusterIdHeader(this.#server.clusterId)]);
  }

  #fail(error: unknown): HttpResponse {
    if (error instanceof NotRootError) return noRootResponse();
    if (error instanceof AuthError) return this.#message(STATUS[error.code], error.message);
    // the client has disconnected
    if (error instanceof HttpBodyError && error.code === "aborted") throw error;
    // etcd has no specific response for a timeout, a shutdown or a malformed query.
    if (!(error instanceof EtcdError)) {
      this.#logger.error("auth request failed unexpectedly", {
        code: "request-failed",
        error: String(error),
      });
    }
    return internalError(withRejection([clusterIdHeader(this.#server.clusterId)], error));
  }
}

/** Makes a change. If the request has a write ID, the change's entry records the response for its repeats. */
async function applyChange<T = void>(
  request: HttpRequest,
  respond: (result: T) => HttpResponse,
  change: (completion: Completion<T>) => Promise<T>,
): Promise<HttpResponse> {
  return respond(await change((result) => completing(request, respond(result))));
}

/**
 * Validates the query string. The parameters themselves are ignored.
 *
 * @throws {EtcdError} if the query has an invalid percent-escape.
 */
function checkQuery(request: HttpRequest): void {
  new KeyForm().read(request.query);
}

/**
 * Parses the body as JSON regardless of Content-Type. Returns null if it is too large or does not match
 * `schema`.
 */
async function readBody<T>(request: HttpRequest, schema: z.ZodType<T>): Promise<T | null> {
  let body: Uint8Array;
  try {
    body = await request.body(BODY_SIZE_MAX_BYTES);
  } catch (error) {
    if (error instanceof HttpBodyError && error.code === "too_large") return null;
    throw fromBodyError(error);
  }
  return decodeJson(bytesToText(body).toWellFormed(), schema);
}

/** etcd ignores `quorum` on these routes. */
function isQuorumRead({ method, query }: HttpRequest): boolean {
  return method === "GET" && requestsQuorum(query);
}
