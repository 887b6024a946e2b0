// The HTTP handler for /raft and the paths below it. It validates requests in the same order as etcd 2.3.8,
// so that a request with two faults gets the same response from both.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import { decodeMessage, parseNodeId } from "@kv/raft/codec";
import { messageOf } from "@kv/shared/error-message";
import { BodyReader } from "./body-reader.ts";
import {
  CAPABILITY_LEVEL,
  CAPABILITY_HEADER,
  isReleaseTooOld,
  LEVEL_VERSIONS,
  maxFeatureLevelOf,
  protocolOf,
  RELEASE_TOO_OLD,
} from "./capabilities.ts";
import type { TransportContext } from "./context.ts";
import { checkLength, POST_LIMIT_BYTES } from "./frames.ts";
import {
  HttpBodyError,
  type HttpHandler,
  type HttpHeaders,
  type HttpRequest,
  type HttpResponse,
} from "./http.ts";
import type { WarningLimiter } from "./log.ts";
import { isOtherLog, LOG_ID_HEADER, LOG_ID_MISMATCH, logIdHeader, reportHandshake } from "./log-id.ts";
import type { Peer } from "./peer.ts";
import type { Remote } from "./remote.ts";
import { probeResponse } from "./probing.ts";
import { PROCESS_HEADER } from "./duplicate-member.ts";
import { deliver } from "./receiver.ts";
import { CHECKSUM_HEADER } from "./snapshot-body.ts";
import { areCompatible, UNANNOUNCED_VERSION } from "./versions.ts";

/** The largest database that etcd 3 supports. */
const DATABASE_LIMIT_BYTES = 8 * 1024 ** 3;
/** A body up to this size takes one socket read, so streaming it saves no memory. */
const BUFFERED_MAX_BYTES = 64 * 1024;
const STREAM_PREFIX = "/raft/stream/";
const OWN_CAPABILITY: readonly [string, string] = [CAPABILITY_HEADER, CAPABILITY_LEVEL];

/** The handler's view of the transport's peers and remotes. */
export interface PeerDirectory {
  peer(id: NodeId): Peer | null;
  remote(id: NodeId): Remote | null;
  /** Registers a remote. Does nothing if a URL is invalid. */
  addRemote(id: NodeId, urls: readonly string[]): void;
}

/** The transport's context, plus the state that only the handler needs. */
export interface HandlerContext extends TransportContext {
  readonly directory: PeerDirectory;
  readonly warnings: WarningLimiter;
}

/** Serves /raft, /raft/stream/…, /raft/snapshot and /raft/probing. Other paths return 404. */
export function raftHandler(context: HandlerContext): HttpHandler {
  return (request) => {
    const { path } = request;
    if (path === "/raft" || path === "/raft/snapshot") return post(context, request);
    if (path === "/raft/probing") return textResponse(200, probeResponse(context.clock.unixMs()));
    if (path.startsWith(STREAM_PREFIX)) return openStream(context, request);
    return errorResponse(404, "404 page not found");
  };
}

async function post(context: HandlerContext, request: HttpRequest): Promise<HttpResponse> {
  if (request.method !== "POST") return notAllowed("POST");
  const headers: HttpHeaders = [["X-Etcd-Cluster-ID", context.clusterId], OWN_CAPABILITY];
  const rejection = checkSender(context, request, headers);
  if (rejection !== null) return rejection;
  observeSender(context, request);
  if (request.path !== "/raft") return receiveMergedSnapshot(context, request, headers);
  const receive =
    context.receiver.spoolSnapshot !== undefined && needsStreaming(request)
      ? receiveStreamed
      : receiveBuffered;
  return receive(context, request, headers);
}

/** Whether the body may be large, or has a checksum to verify. */
function needsStreaming(request: HttpRequest): boolean {
  if (request.header(CHECKSUM_HEADER) !== undefined || request.header("transfer-encoding") !== undefined)
    return true;
  return Number(request.header("content-length")) > BUFFERED_MAX_BYTES;
}

async function receiveBuffered(
  context: HandlerContext,
  request: HttpRequest,
  headers: HttpHeaders,
): Promise<HttpResponse> {
  let body: Uint8Array;
  try {
    body = ownBytes(await request.body(POST_LIMIT_BYTES));
  } catch (error) {
    if (!(error instanceof HttpBodyError)) throw error;
    if (error.code === "too_large") warnSnapshotRejected(context, request, error.message);
    return errorResponse(400, "error reading raft message", headers);
  }
  let message: Message;
  try {
    message = decodeMessage(body);
  } catch (error) {
    return rejectUndecodable(context, request, error, headers);
  }
  return processMessage(context, request, message, body.length, headers);
}

async function receiveStreamed(
  context: HandlerContext,
  request: HttpRequest,
  headers: HttpHeaders,
): Promise<HttpResponse> {
  const body = new BodyReader(request.chunks, request.header(CHECKSUM_HEADER) === "crc32");
  let message: Message;
  let isSnapshot = false;
  try {
    isSnapshot = await body.isAtSnapshot();
    if (!isSnapshot) checkLength(Number(request.header("content-length") ?? 0), POST_LIMIT_BYTES);
    message = await body.readMessage(null, context.receiver.spoolSnapshot);
  } catch (error) {
    if (isSnapshot) {
      warnSnapshotRejected(context, request, messageOf(error));
      return errorResponse(400, `failed to receive snapshot (${messageOf(error)})`, headers);
    }
    if (error instanceof HttpBodyError) return errorResponse(400, "error reading raft message", headers);
    return rejectUndecodable(context, request, error, headers);
  }
  return processMessage(context, request, message, body.position, headers);
}

// Only members with v3 storage use this route. The body is a big-endian length, a message, and a v3 database,
// which is dropped.
async function receiveMergedSnapshot(
  context: HandlerContext,
  request: HttpRequest,
  headers: HttpHeaders,
): Promise<HttpResponse> {
  const reject = (status: number, reason: string): HttpResponse => {
    warnSnapshotRejected(context, request, reason);
    return errorResponse(status, reason, headers);
  };
  const body = new BodyReader(request.chunks);
  let message: Message;
  let sizeBytes: number;
  try {
    sizeBytes = await body.readLength();
    message = await body.readMessage(sizeBytes, context.receiver.spoolSnapshot);
  } catch (error) {
    return reject(400, `failed to decode raft message (${messageOf(error)})`);
  }
  if (message.type !== MessageType.Snap) return reject(400, "wrong raft message type");
  try {
    await body.skipRest(DATABASE_LIMIT_BYTES);
  } catch (error) {
    message.snapshot.source?.spool?.discard();
    return reject(500, `failed to save database snapshot (${messageOf(error)})`);
  }
  return processMessage(context, request, message, sizeBytes, headers);
}

function rejectUndecodable(
  { warnings }: HandlerContext,
  { remote: { address } }: HttpRequest,
  error: unknown,
  headers: HttpHeaders,
): HttpResponse {
  warnings.warn("failed to decode raft message", {
    code: "peer-message-invalid",
    address,
    reason: messageOf(error),
  });
  return errorResponse(400, "error unmarshaling raft message", headers);
}

function warnSnapshotRejected({ warnings }: HandlerContext, request: HttpRequest, reason: string): void {
  warnings.warn("rejected snapshot from peer", {
    code: "snapshot-rejected",
    address: request.remote.address,
    reason,
  });
}

function processMessage(
  context: HandlerContext,
  request: HttpRequest,
  message: Message,
  sizeBytes: number,
  headers: HttpHeaders,
): HttpResponse {
  const logId = message.type === MessageType.Snap ? request.header(LOG_ID_HEADER) : undefined;
  if (logId !== undefined) context.receiver.snapshotOffered?.(message.snapshot, logId);
  let rejection: string | null;
  try {
    rejection = deliver(context, message, sizeBytes);
  } catch (error) {
    rejection = messageOf(error);
  }
  if (rejection !== null && message.type === MessageType.Snap) {
    message.snapshot.source?.spool?.discard();
    context.warnings.warn("rejected snapshot from peer", {
      code: "snapshot-rejected",
      from: message.from,
      reason: rejection,
    });
  }
  switch (rejection) {
    case null:
    case "internal": // etcd 2.3.8 also returns 204 for an empty body, which decodes as MsgHup
      return { status: 204, headers, body: null };
    case "removed":
      // The 403 makes an etcd 2.x sender shut down, as a removed member must. etcd 2.3.8 intends this status
      // but returns 500.
      return {
        status: 403,
        headers: [...headers, ["Content-Type", "application/json"]],
        body: '{"message":"cannot process message from removed member"}',
      };
    default:
      context.warnings.warn("failed to process raft message", {
        code: "peer-message-rejected",
        from: message.from,
        to: message.to,
        reason: rejection,
      });
      return errorResponse(500, "error processing raft message", headers);
  }
}

function openStream(context: HandlerContext, request: HttpRequest): HttpResponse {
  if (request.method !== "GET") return notAllowed("GET");
  const headers: HttpHeaders = [
    ["X-Server-Version", context.versions.server],
    ["X-Etcd-Cluster-ID", context.clusterId],
    OWN_CAPABILITY,
    ...Object.entries(logIdHeader(context.receiver)),
  ];
  const rejection = checkSender(context, request, headers);
  if (rejection !== null) return rejection;

  const slash = request.path.lastIndexOf("/");
  const kind = request.path.slice(STREAM_PREFIX.length, slash);
  // This also rejects the etcd 2.0 stream, as 2.3 does.
  if (kind !== "msgapp" && kind !== "message") return errorResponse(404, "invalid path", headers);
  const from = readNodeId(request.path.slice(slash + 1));
  if (from === null) return errorResponse(404, "invalid from", headers);
  if (context.receiver.isRemoved(from)) {
    // The sender would ignore a response that has another log ID.
    const withoutLogId = headers.filter(([name]) => name !== LOG_ID_HEADER);
    return errorResponse(410, "removed member", withoutLogId);
  }
  const peer = context.directory.peer(from);
  if (peer === null) {
    const urls = request.header("x-peerurls") ?? "";
    if (urls !== "") context.directory.addRemote(from, urls.split(","));
    return errorResponse(404, "error sender not found", headers);
  }
  if (request.header("x-raft-to") !== context.id) return errorResponse(412, "to field mismatch", headers);
  const dialect = protocolOf(request.header(CAPABILITY_HEADER));
  const process = request.header(PROCESS_HEADER) ?? "";
  const maxFeatureLevel = maxFeatureLevelOf(request.header(CAPABILITY_HEADER));
  peer.dialled({
    process,
    maxFeatureLevel,
    logId: request.header(LOG_ID_HEADER),
    address: request.remote.address,
  });
  // A member that cannot dial its peer announces a restart only here.
  const own: HttpHeaders = process === "" ? [] : [[PROCESS_HEADER, context.headers[PROCESS_HEADER] ?? ""]];
  return { status: 200, headers: [...headers, ...own], body: peer.attach(kind, dialect, request.signal) };
}

// Records the sender's protocol. If a POST does not identify its sender, only the streams reveal the
// protocol.
function observeSender({ directory, receiver }: HandlerContext, request: HttpRequest): void {
  const from = readNodeId(request.header("x-server-from") ?? "");
  if (from === null) return;
  const sender = directory.peer(from) ?? directory.remote(from);
  sender?.observe(protocolOf(request.header(CAPABILITY_HEADER)));
  if (directory.peer(from)?.isNewPoster(request.header(PROCESS_HEADER) ?? "") === true)
    reportHandshake(receiver, from, (name) => request.header(name));
}

// Checks the sender's version, its cluster ID and its log ID. Returns the error response, or null if all pass.
function checkSender(
  context: HandlerContext,
  request: HttpRequest,
  headers: HttpHeaders,
): HttpResponse | null {
  const server = request.header("x-server-version") ?? UNANNOUNCED_VERSION;
  const minCluster = request.header("x-min-cluster-version") ?? UNANNOUNCED_VERSION;
  const address = request.remote.address;
  if (isReleaseTooOld(request.header(CAPABILITY_HEADER))) {
    context.warnings.warn("rejected request from a kv release older than 1.5", {
      code: "peer-release-too-old",
      address,
    });
    return errorResponse(412, RELEASE_TOO_OLD, headers);
  }
  if (maxFeatureLevelOf(request.header(CAPABILITY_HEADER)) < context.featureLevel()) {
    context.warnings.warn("rejected request from a peer that does not support the feature level", {
      code: "peer-level-too-low",
      address,
      featureLevel: context.featureLevel(),
    });
    return errorResponse(412, "incompatible version", headers);
  }
  const required = LEVEL_VERSIONS.includes(minCluster) ? context.versions.minCluster : minCluster;
  if (!areCompatible(context.versions, { server, minCluster: required })) {
    context.warnings.warn("rejected request from an incompatible version", {
      code: "peer-version-mismatch",
      address,
      server,
      minCluster,
    });
    return errorResponse(412, "incompatible version", headers);
  }
  const clusterId = request.header("x-etcd-cluster-id") ?? "";
  if (clusterId !== context.clusterId) {
    context.warnings.warn("rejected request from another cluster", {
      code: "cluster-id-mismatch",
      address,
      clusterId,
    });
    return errorResponse(412, "cluster ID mismatch", headers);
  }
  const [{ receiver }, logId] = [context, request.header(LOG_ID_HEADER)];
  if (logId === undefined || !isOtherLog(receiver, logId)) return null;
  // A member that a forced recovery has dropped must learn of its removal. An unrelated log must not stop any member.
  const from = readNodeId(request.header("x-server-from") ?? "");
  if (from !== null && receiver.isRemoved(from) && receiver.isRelatedLog?.(logId) === true) return null;
  if (request.method === "POST")
    context.warnings.warn("rejected request from a peer with another raft log", {
      code: "peer-message-rejected",
      address,
      reason: LOG_ID_MISMATCH,
    });
  return errorResponse(412, LOG_ID_MISMATCH, headers);
}

function readNodeId(text: string): NodeId | null {
  try {
    return parseNodeId(text);
  } catch {
    return null; // parseNodeId throws only for malformed text
  }
}

// Copies a body that is a view of a larger engine buffer, which its long-lived entries would otherwise pin.
function ownBytes(bytes: Uint8Array): Uint8Array {
  return bytes.byteLength === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}

function notAllowed(method: string): HttpResponse {
  return errorResponse(405, "Method Not Allowed", [["Allow", method]]);
}

function errorResponse(status: number, message: string, headers: HttpHeaders = []): HttpResponse {
  return textResponse(status, `${message}\n`, [...headers, ["X-Content-Type-Options", "nosniff"]]);
}

function textResponse(status: number, body: string, headers: HttpHeaders = []): HttpResponse {
  return { status, headers: [...headers, ["Content-Type", "text/plain; charset=utf-8"]], body };
}
