// Maintenance/HashKV, which hashes this member's v3 keys as of a revision. It reads them as Range does, because the
// copy-on-write view that `cluster verify` hashes has no past revisions.

import { compactionFloor } from "../../../api/compaction-floor.ts";
import { HEADER, RANGE_REQUEST, RANGE_RESPONSE, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { frameChunks } from "../../../entries/v3/protobuf.ts";
import { message } from "../../../entries/v3/schema.ts";
import { hashChunks } from "../../../maintenance/state-hash.ts";
import { cancelledError, isCancelled } from "../../../propose/cancellation.ts";
import type { V3Call } from "../call.ts";
import { unary, type Method, type V3Deps } from "../method.ts";

interface HashResponse extends WithHeader {
  readonly hash: number;
  readonly compactRevision: number;
}

/** The hash covers the frames of the pages, so members agree only as long as this number never changes. */
const PAGE_KEYS = 1_024;

export function hashMethod(deps: V3Deps): Method[] {
  return [
    unary({
      name: "/etcdserverpb.Maintenance/HashKV",
      paths: ["/maintenance/hashkv"],
      access: "root",
      isLocal: true,
      request: message<{ revision: number }>({ revision: [1, "int"] }),
      response: message<HashResponse>({ ...HEADER, hash: [2, "uint32"], compactRevision: [3, "int"] }),
      async handle(call, { revision }) {
        const current = deps.server.etcdIndex;
        const digest = await hashChunks(keyChunks(call, revision > 0 ? revision : current, deps));
        return {
          header: call.header(Math.max(current, revision)),
          hash: digest.readUInt32BE(),
          compactRevision: compactionFloor(deps.server),
        };
      },
    }),
  ];
}

/** Yields the keys with their values, revisions and leases. The encoding does not depend on a value's stored form. */
async function* keyChunks(call: V3Call, revision: number, { v3 }: V3Deps): AsyncGenerator<Uint8Array> {
  for (let key = "\0"; ;) {
    const requestRange = { ...RANGE_REQUEST.empty(), key, rangeEnd: "\0", limit: PAGE_KEYS, revision };
    const page = await v3.read(
      { compare: [], success: [{ requestRange }], failure: [] },
      call.request,
      call.pace,
    );
    const { kvs, more } = page.responses[0]!.responseRange!;
    for (const chunk of frameChunks(RANGE_RESPONSE, { kvs })) {
      if (chunk !== null) yield chunk;
      await call.pace();
      if (isCancelled(call.request)) throw cancelledError();
    }
    if (!more) return;
    key = `${kvs.at(-1)!.key}\0`;
  }
}
