// The routes through which the members of a takeover exchange their reports and the converted snapshot.

import type { HttpHandler } from "@kv/rafthttp";
import { fetchPeerRoute } from "@kv/rafthttp/internal";
import type { StagedSwitch } from "@kv/wal/internal";
import { z } from "zod";
import { parseJsonObject } from "../../cluster/member.ts";
import { LOGGED_MEMBERS_PATH, nodeIdSchema as id } from "../../cluster/peer-reports.ts";
import { probePeer, slowLinkOptions } from "../../cluster/probe-peers.ts";
import { dialOptions, type ServerConfig } from "../../config/config.ts";
import { V3_LEVEL } from "../../config/feature-level.ts";
import { reasonOf } from "../../errors/fatal-errors.ts";
import { JSON_TYPE, messageResponse } from "../../http/encoding/responses.ts";
import { waitingHandler } from "../waiting.ts";
import type { EtcdPeer, EtcdReport } from "./decide.ts";

const PROGRESS_PATH = "/kv/takeover";
const SNAPSHOT_PATH = "/kv/takeover/snapshot";
const CHUNK_BYTES = 4 * 1024 * 1024;
const CHUNK_TIMEOUT_MS = 30_000;

/** How far a member has got. */
export interface Progress extends Pick<StagedSwitch, "planId" | "isFenced"> {
  readonly report: EtcdReport;
  /** Whether it is about to exit, because the reports allow no takeover. */
  readonly isRejecting: boolean;
}

/** A peer's progress, or the reason why it has none. `logId` is set if it runs as a member of this cluster. */
export type PeerState =
  | { readonly progress: Progress; readonly url: string }
  | { readonly progress: null; readonly reason: string; readonly logId?: unknown };

/** The source has stopped serving the snapshot. */
export class DownloadError extends Error {
  override readonly name = "DownloadError";
}

const count = z.int().nonnegative();
const PROGRESS: z.ZodType<Progress> = z.object({
  planId: z.string().nullable(),
  isFenced: z.boolean(),
  isRejecting: z.boolean(),
  report: z.object({
    id,
    clusterId: id,
    term: count,
    commit: count,
    termEnds: z.array(z.object({ index: count, term: count })),
    completeThrough: count,
    revision: count,
    keyCount: count,
    acceptsDrawnId: z.literal(true),
    level: count.min(V3_LEVEL),
    keysHash: z.string(),
    v2: z.enum(["none", "merged", "omitted", "undecided"]),
    members: z.array(
      z.object({
        id,
        name: z.string(),
        peerUrls: z.array(z.string()),
        clientUrls: z.array(z.string()),
        isLearner: z.boolean(),
      }),
    ),
  }),
});

/** Creates the peer handler of a member that waits for the takeover. */
export function takeoverHandler(progress: () => Progress, files: StagedSwitch): HttpHandler {
  return async (request) => {
    const path = request.method === "GET" ? request.path : null;
    // From the report's members, a peer with a wrong data directory learns that it must not start empty.
    const json =
      path === PROGRESS_PATH ? progress() : path === LOGGED_MEMBERS_PATH ? progress().report : null;
    if (json !== null) return { status: 200, headers: [JSON_TYPE], body: JSON.stringify(json) };
    if (path !== SNAPSHOT_PATH) return waitingHandler()(request);
    const query = new URLSearchParams(request.query);
    const offset = count.safeParse(Number(query.get("offset"))).data;
    if (offset === undefined || files.planId !== (query.get("plan") ?? ""))
      return messageResponse(409, "this member has no such snapshot");
    return files.readStaged(offset, CHUNK_BYTES).then(
      (body) => ({ status: 200, headers: [], body }),
      (error: unknown) => messageResponse(500, reasonOf(error)),
    );
  };
}

/** Queries a peer at all of its URLs. Never rejects. */
export async function queryPeer(
  peer: EtcdPeer,
  { clusterId }: EtcdReport,
  config: ServerConfig,
): Promise<PeerState> {
  const options = { ...slowLinkOptions(config), ...dialOptions(config), clusterId };
  const query = async (url: string): Promise<PeerState> => {
    const text = await fetchPeerRoute(url, PROGRESS_PATH, options);
    if (text === null) {
      const logId = parseJsonObject((await probePeer(peer, "digest", options)).digest ?? "")?.["logId"];
      const reason =
        logId === undefined ? "it runs etcd or another cluster" : "it already runs kvd on other data";
      return { progress: null, reason, logId };
    }
    const progress = PROGRESS.safeParse(parseJsonObject(text)).data;
    if (progress === undefined) return { progress: null, reason: "it runs a kvd older than 1.5: upgrade it" };
    return progress.report.id === peer.id && progress.report.clusterId === clusterId
      ? { progress, url }
      : { progress: null, reason: "it has the data of another member or cluster" };
  };
  return Promise.any(peer.peerUrls.map(query)).catch(({ errors }: AggregateError) => ({
    progress: null,
    reason: errors.map(reasonOf).join("; "),
  }));
}

/** Yields the file that a peer has staged. @throws {DownloadError} */
export async function* downloadStaged(
  url: string,
  planId: string,
  config: ServerConfig,
): AsyncGenerator<Uint8Array> {
  for (let offset = 0; ; offset += CHUNK_BYTES) {
    let chunk: Uint8Array = new Uint8Array();
    const binary = { limitBytes: CHUNK_BYTES, onBody: (bytes: Uint8Array) => void (chunk = bytes) };
    const options = { ...dialOptions(config), timeoutMs: CHUNK_TIMEOUT_MS, binary };
    const found = await fetchPeerRoute(
      url,
      `${SNAPSHOT_PATH}?plan=${planId}&offset=${offset}`,
      options,
    ).catch((cause: unknown) => Promise.reject(new DownloadError(reasonOf(cause), { cause })));
    if (found === null) throw new DownloadError("it has left the takeover");
    yield chunk;
    if (chunk.length < CHUNK_BYTES) return;
  }
}
