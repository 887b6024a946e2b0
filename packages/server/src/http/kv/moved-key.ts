// Lets /kv/raw reach a key whose path has become a directory, as it does when a v3 client locks the key.

import { isV3LockKey } from "@kv/shared/contender-keys";
import { ErrorCode, EtcdError, type NodeView } from "@kv/store";
import { canMove, CompareTarget, keyOfStorePath, VALUE_NAME, valuePathIn } from "@kv/store/internal";
import type { Request } from "../../entries/v2/request.ts";
import { COMPARE } from "../../entries/v3/key-messages.ts";
import { KvError } from "../../errors/kv-error.ts";
import { rejection, rejectionReasonOf } from "../../errors/rejection.ts";
import { preparing } from "../../propose/pending-write.ts";
import { clientKey } from "../../streams/node-json.ts";
import type { RouteCall } from "../routing/route-call.ts";
import type { MemberServer, Server } from "../../api/server-api.ts";
import { conditionsOf, MISMATCHES, pinMoved } from "./conditions.ts";

/** The result of a PUT or DELETE. */
export interface Written {
  readonly isCreated: boolean;
  readonly modifiedIndex: number;
}

/** Each failed attempt means that another client has moved or written the key. */
const ATTEMPTS_MAX = 100;

/** Returns the store path of a key's file. A directory with nothing but a lock's keys counts as a missing key. */
export function valuePathOf({ hasV3Api, localState }: Server, home: string): string {
  if (!hasV3Api) return home;
  for (let path = home; ; path = valuePathIn(path)) {
    const children = localState.store.peekNode(path)?.children;
    if (!children) return path;
    if (!canMove(clientKey(home)) || !(children.has(VALUE_NAME) || isLock(children))) return home;
  }
}

function isLock(children: ReadonlyMap<string, NodeView>): boolean {
  for (const [name, node] of children) if (!isV3LockKey(`/${name}`, node)) return false;
  return children.size > 0;
}

/**
 * Repeats a write that has failed because its key had moved, and rethrows any other `failure`. `put` executes `request`.
 * The local store needs no read barrier, because it is at least as recent as the failure.
 */
export async function writeMoved(
  call: RouteCall,
  request: Request,
  server: Server,
  failure: unknown,
  put?: () => Promise<Written>,
): Promise<Written> {
  const home = request.path;
  if (!server.hasV3Api || !canMove(clientKey(home)) || !mayHaveMoved(failure)) throw failure;
  if (failure.errorCode !== ErrorCode.NotAFile && valuePathOf(server, home) === home) throw failure;
  const conditions = conditionsOf(call.request, server.clusterId);
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const path = valuePathOf(server, home);
    const file = call.store.peekNode(path);
    if (file?.children) throw failure;
    const modRevision = server.v3.keys.get(keyOfStorePath(home) ?? "")?.modRevision ?? 0;
    request.path = home;
    if (conditions !== null)
      pinMoved(
        conditions,
        request,
        file && { modRevision, modifiedIndex: file.modifiedIndex },
        server.etcdIndex,
      );
    request.path = path;
    try {
      if (put === undefined)
        return await remove(call, server, home, request.prevIndex === 0 ? null : modRevision);
      if (attempt > 0 || file === null || call.store.peekNode(home)?.children?.size !== 1) return await put();
      await preparing(call.request, () => maybeMoveUp(call, server, home, path, file));
    } catch (error) {
      if (!mayHaveMoved(error) || (conditions === null && error.errorCode === ErrorCode.KeyNotFound))
        throw error;
    }
  }
  throw rejection("overloaded", "the key changes too often; nothing was written");
}

function mayHaveMoved(error: unknown): error is EtcdError {
  const code = error instanceof EtcdError ? error.errorCode : 0;
  return code === ErrorCode.NotAFile || code === ErrorCode.NotADirectory || MISMATCHES.has(code);
}

/** Deletes the key as the v3 API does: wherever it is, and with its directory if that becomes empty. */
async function remove(
  call: RouteCall,
  { v3 }: MemberServer,
  home: string,
  modRevision: number | null,
): Promise<Written> {
  const key = keyOfStorePath(home) ?? "";
  const keptDepth = clientKey(home).split("/").length - 2;
  const compare =
    modRevision === null ? [] : [{ ...COMPARE.empty(), key, target: CompareTarget.MOD, modRevision }];
  const success = [{ requestDeleteRange: { key, rangeEnd: "", prevKv: false, keptDepth } }];
  const result = await v3.commit({ compare, success, failure: [] }, null, call.request);
  const modifiedIndex = result.header.revision;
  if (result.responses[0]?.responseDeleteRange?.deleted === 1) return { isCreated: false, modifiedIndex };
  throw new EtcdError(ErrorCode.KeyNotFound, home, modifiedIndex);
}

/** Replaces the directory with its file, unless it holds anything else. v3 watchers see no event. */
async function maybeMoveUp(
  call: RouteCall,
  { txn }: MemberServer,
  home: string,
  from: string,
  file: NodeView,
): Promise<void> {
  const { value, modifiedIndex, lease = null } = file;
  const ttl =
    file.expiration === null ? 0 : Math.max(1, txn.read({ checks: [], reads: [from] }).reads[0]?.ttl ?? 0);
  const check = { exists: null, value: null, modifiedIndex: null, createdIndex: null };
  const write = { path: home, value: "", ttl: 0, lease: null, owner: null, recursive: false };
  const checks = [
    { ...check, path: from, modifiedIndex },
    { ...check, path: home, value },
  ];
  const writes = [
    { ...write, op: "delete", recursive: true },
    { ...write, op: "set", value, ttl, lease },
  ] as const;
  await txn.commit({ checks, reads: [], writes }, call.request).catch((error: unknown) => {
    // If the move exceeds a limit, the key can still be written where it is.
    if (!(error instanceof KvError || (error instanceof EtcdError && rejectionReasonOf(error)))) throw error;
  });
}
