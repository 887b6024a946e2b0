// The types through which /kv/, the console and Consul's API declare their routes.

import type { HttpRequest, HttpResponse } from "@kv/rafthttp/http";
import type { EtcdError } from "@kv/store";
import type { z } from "zod";
import type { Outcome } from "../../entries/once/outcome.ts";
import type { KvError } from "../../errors/kv-error.ts";
import type { AuditAction } from "../call/audit-log.ts";
import type { Access, CallDeps } from "../call/call.ts";
import type { Responses, Schemas } from "./schemas.ts";
import type { ReaderBudget } from "../call/reader-budget.ts";
import type { RouteCall } from "./route-call.ts";
import type { BodyFormat } from "./params.ts";

/** Dependencies of the routes. */
export interface RouteDeps extends CallDeps {
  /** See `ClientHandlerDeps`. */
  readonly getFastPath?: boolean | undefined;
  /** Enables Consul's read route. Its blocking queries are charged to this budget. */
  readonly consul?: Pick<ReaderBudget, "reserve"> | undefined;
}

/** The validated input of a request. */
interface Input<Query, Body> {
  readonly query: Query;
  readonly body: Body;
}

/**
 * One method at one path. The router enforces the declaration, and the OpenAPI description derives from it. If the handler
 * needs a `Service` that not every server has, `provide` passes it.
 */
export interface Route<Service = void, Query = unknown, Body = unknown> {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "DELETE";
  /** The full path. It may have one parameter: `:name` for one component, or a trailing `/*` for the rest. */
  readonly path: string;
  /** The function name in generated clients. */
  readonly id: string;
  readonly summary: string;
  /** The name under which `GET /kv/features` lists the route. */
  readonly feature?: string | undefined;
  readonly access: Access;
  /** Throws if the caller lacks a permission for the path. It runs before the body is read, and after each wait. */
  readonly authorize?: (call: RouteCall) => void;
  /** The conventions of another product's API. Such a route is omitted from the OpenAPI description. */
  readonly dialect?: Dialect;
  /** The action that the router logs with the user's name if the handler returns, or null for none. */
  readonly audit: AuditAction | null;
  /** A strict object, so that unknown parameters are rejected. Default: no parameters. */
  readonly query?: z.ZodType<Query> & { readonly shape: z.ZodRawShape };
  /** The request headers that the handler reads. They are described but not validated. */
  readonly headers?: z.ZodRawShape;
  /** Default: an empty body or `{}`. */
  readonly body?: BodyFormat<Body>;
  /** Describes the responses. This is a function, so that the schemas cost nothing at startup. */
  readonly responses: (schemas: Schemas) => Responses;
  /**
   * Builds the response to a repeated write from the outcome of its entry. Without it, no proposal completes a write that
   * has an ID, unless its context is from `completing`.
   */
  readonly replay?: (call: RouteCall, outcome: Outcome) => HttpResponse;
  /** Serves the route, or throws `EtcdError` or `KvError`. Null if the server lacks the service. */
  readonly handle: Handler<Service, Query, Body>["handle"] | null;
}

/** How the clients of a route send credentials and expect errors. */
export interface Dialect {
  /** Returns the credentials in the format of an `Authorization` header. */
  authorization(request: HttpRequest): string | undefined;
  error(error: EtcdError | KvError): HttpResponse;
}

/** Declared as a method, whose parameters are bivariant, so that one table can hold routes with different inputs. */
interface Handler<Service, Query, Body> {
  handle(call: RouteCall, input: Input<Query, Body>, service: Service): HttpResponse | Promise<HttpResponse>;
}

/** Declares a route, and infers the type of its handler's input from `query` and `body`. */
export function route<Query, Body, Service = void>(declaration: Route<Service, Query, Body>): Route<Service> {
  return declaration;
}

/** Binds routes to their service. If it is null, the routes stay declared and respond with error 605. */
export function provide<Service>(routes: readonly Route<Service>[], service: Service | null): Route[] {
  return routes.map(({ handle, ...declaration }) => ({
    ...declaration,
    handle: handle === null || service === null ? null : (call, input) => handle(call, input, service),
  }));
}

/** Writes a route's parameter as OpenAPI does, such as `/kv/raw/{key}`. */
export function openApiPath(path: string): string {
  return path.replace("*", "{key}").replace(/:(\w+)/, "{$1}");
}
