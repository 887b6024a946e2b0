// The types through which a service adds methods to etcd's v3 API. They do not depend on the transport.

import type { KeyValue } from "@kv/store/internal";
import type { MemberServer } from "../../api/server-api.ts";
import type { LeaseService } from "../../api/txn-api.ts";
import type { V3Service } from "../../api/v3-api.ts";
import type { Schema } from "../../entries/v3/schema.ts";
import type { MemoryHolder } from "../../memory/memory-holder.ts";
import type { LocalReads } from "../../streams/read-body.ts";
import type { Access, CallDeps } from "../call/call.ts";
import type { ReaderBudget } from "../call/reader-budget.ts";
import type { V3Call } from "./call.ts";
import type { RequestBudget } from "./request-budget.ts";

/** Dependencies of the v3 methods. */
export interface V3Deps extends CallDeps, LocalReads {
  readonly server: MemberServer;
  readonly v3: V3Service;
  readonly leases: LeaseService;
  readonly requests: RequestBudget;
  readonly readers: Pick<ReaderBudget, "reserve" | "mayReserve">;
  /** Whether a user without write permissions may hold a lease, as in etcd 3. */
  readonly readersHoldLeases?: boolean | undefined;
  readonly watchProgressMs?: number | undefined;
}

interface Declaration<Request extends object, Response extends object> {
  /** The gRPC path, such as `/etcdserverpb.KV/Range`. */
  readonly name: string;
  /** The JSON paths after `/v3`. */
  readonly paths: readonly string[];
  readonly access: Access;
  readonly request: Schema<Request>;
  readonly response: Schema<Response>;
}

/** A method with one request and one response. Omitted fields of the response have their defaults. */
export interface UnaryMethod<
  Request extends object = object,
  Response extends object = object,
> extends Declaration<Request, Response> {
  /** Whether `--max-txn-ops` and `--max-request-bytes` raise the limits of its message. */
  readonly hasRaisedLimits?: boolean;
  /** Whether a member serves it without a quorum. */
  readonly isLocal?: boolean;
  handle(call: V3Call, request: Request): Partial<Response> | Promise<Partial<Response>>;
  /** Returns the keys in a large response, so that the reader budget can count what it keeps alive. */
  keysIn?(response: Response): readonly KeyValue[];
}

/** A method that streams its responses. */
export interface StreamMethod<
  Request extends object = object,
  Response extends object = object,
> extends Declaration<Request, Response> {
  /** Whether every request has a prompt response. As JSON, a failure of the first then has its HTTP status. */
  readonly respondsToEach?: boolean;
  /** Whether clients log in again and resume the stream after UNAVAILABLE, but give up after other errors. */
  readonly isResumed?: boolean;
  /** Whether the body itself fails without a leader if the call requires one. Otherwise the router fails it. */
  readonly detectsOutages?: boolean;
  /**
   * Returns the responses, encoded with `call.format`. The iterator throws to end the call with an error.
   *
   * @param requests The client's messages, in the batches in which they arrive. It throws if the client has gone.
   */
  open(call: V3Call, requests: AsyncIterable<readonly Request[]>): StreamBody | Promise<StreamBody>;
}

type StreamBody = AsyncIterable<Uint8Array | string> & MemoryHolder;

/** A method of etcd that kv does not serve. */
export interface UnimplementedMethod extends Pick<Declaration<object, object>, "name" | "paths"> {
  /** What to do instead. */
  readonly hint: string;
}

export type Method = UnaryMethod | StreamMethod | UnimplementedMethod;

/** Declares a method, and infers the types of its handler from the schemas. */
export function unary<Request extends object, Response extends object>(
  method: UnaryMethod<Request, Response>,
): Method {
  return method;
}

/** Like `unary`, for a method that streams. */
export function streaming<Request extends object, Response extends object>(
  method: StreamMethod<Request, Response>,
): Method {
  return method;
}
