// The Election service.

import { pathOfKey, type KeyValue } from "@kv/store/internal";
import { storePath } from "../../../entries/v2/request.ts";
import { HEADER, HEADER_ONLY, KEY_VALUE, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message } from "../../../entries/v3/schema.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import type { V3Call } from "../call.ts";
import { Contenders, type Contender } from "./contenders.ts";
import { untilChange, WAITER_BYTES } from "./key-waiter.ts";
import { streaming, unary, type Method, type V3Deps } from "../method.ts";

interface LeaderKey extends Contender {
  readonly name: string;
}

interface WithLeader {
  readonly leader: LeaderKey | undefined;
}

/** An observer that has missed more values of a leader than this gets only the latest ones. */
const MISSED_VALUES_MAX = 16;

const LEADER_KEY = message<LeaderKey>({
  name: [1, "bytes"],
  key: [2, "bytes"],
  rev: [3, "int"],
  lease: [4, "lease"],
});
const LEADER_REQUEST = message<{ name: string }>({ name: [1, "bytes"] });
const LEADER_RESPONSE = message<WithHeader & { kv: KeyValue }>({ ...HEADER, kv: [2, () => KEY_VALUE] });

export function electionMethods(deps: V3Deps): Method[] {
  return [
    unary({
      name: "/v3electionpb.Election/Campaign",
      paths: ["/election/campaign"],
      access: "caller",
      request: message<{ name: string; lease: string | null; value: string }>({
        name: [1, "bytes"],
        lease: [2, "lease"],
        value: [3, "bytes"],
      }),
      response: message<WithHeader & WithLeader>({ ...HEADER, leader: [2, () => LEADER_KEY] }),
      async handle(call, { name, lease, value }) {
        const won = await new Contenders(call, name, deps).acquire(lease, value);
        if (won === null) throw electionError("election: not leader");
        return { header: call.header(won.joinedAt), leader: { name, ...won.own } };
      },
    }),
    unary({
      name: "/v3electionpb.Election/Proclaim",
      paths: ["/election/proclaim"],
      access: "caller",
      request: message<WithLeader & { value: string }>({
        leader: [1, () => LEADER_KEY],
        value: [2, "bytes"],
      }),
      response: HEADER_ONLY,
      async handle(call, request) {
        const leader = leaderIn(request);
        const { header, succeeded } = await new Contenders(call, leader.name, deps).proclaim(
          leader,
          request.value,
        );
        if (!succeeded) throw electionError("election: not leader");
        return { header: call.header(header.revision) };
      },
    }),
    unary({
      name: "/v3electionpb.Election/Resign",
      paths: ["/election/resign"],
      access: "caller",
      request: message<WithLeader>({ leader: [1, () => LEADER_KEY] }),
      response: HEADER_ONLY,
      async handle(call, request) {
        const leader = leaderIn(request);
        const { header } = await new Contenders(call, leader.name, deps).resign(leader);
        return { header: call.header(header.revision) };
      },
    }),
    unary({
      name: "/v3electionpb.Election/Leader",
      paths: ["/election/leader"],
      access: "caller",
      request: LEADER_REQUEST,
      response: LEADER_RESPONSE,
      async handle(call, { name }) {
        const { kv, revision } = await new Contenders(call, name, deps).leader(false);
        if (kv === undefined) throw electionError("election: no leader");
        return { header: call.header(revision), kv };
      },
    }),
    streaming({
      name: "/v3electionpb.Election/Observe",
      paths: ["/election/observe"],
      access: "caller",
      request: LEADER_REQUEST,
      response: LEADER_RESPONSE,
      open: (call, requests) => observe(call, requests, deps),
    }),
  ];
}

function leaderIn({ leader }: WithLeader): LeaderKey {
  if (leader === undefined) throw electionError('"leader" field must be provided');
  return leader;
}

function electionError(text: string): V3Error {
  return new V3Error(GrpcStatus.Unknown, text);
}

/** Sends the current leader, and then each new leader and each value that it proclaims. */
async function* observe(
  call: V3Call,
  requests: AsyncIterable<readonly { name: string }[]>,
  deps: V3Deps,
): AsyncGenerator<Uint8Array | string> {
  const { signal } = call.request;
  let name = "";
  for await (const [request] of requests) {
    name = request?.name ?? "";
    break;
  }
  if (!deps.readers.mayReserve(call.request, WAITER_BYTES + 4 * name.length))
    throw etcdV3Error("too-many-requests");
  const contenders = new Contenders(call, name, deps);
  let sent: KeyValue | undefined;
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    const { kv, revision } = await contenders.leader(!isFirst);
    if (kv !== undefined && (kv.key !== sent?.key || kv.modRevision !== sent.modRevision)) {
      const isNewLeader = kv.createRevision !== sent?.createRevision;
      for (const value of await valuesAfter(sent, kv, contenders))
        yield call.format.encode(LEADER_RESPONSE, {
          header: call.header(isNewLeader ? revision : value.modRevision),
          kv: value,
        });
      sent = kv;
    }
    if (kv !== undefined) {
      const isCurrent = (): boolean => deps.v3.keys.get(kv.key)?.modRevision === kv.modRevision;
      await untilChange(call, [storePath(pathOfKey(kv.key))], isCurrent, deps);
    } else if (deps.local.store.index === revision)
      await untilChange(call, [contenders.directory], () => true, deps);
  }
  throw etcdV3Error("stopped");
}

/** Returns the values that a leader has proclaimed after `sent`, as far as the history has them. */
async function valuesAfter(
  sent: KeyValue | undefined,
  latest: KeyValue,
  contenders: Contenders,
): Promise<KeyValue[]> {
  const values = [latest];
  if (sent?.key !== latest.key || sent.createRevision !== latest.createRevision) return values;
  for (
    let kv: KeyValue | undefined = latest;
    kv.version > sent.version + 1 && values.length < MISSED_VALUES_MAX;
  ) {
    try {
      ({ kv } = await contenders.read({ key: kv.key, revision: kv.modRevision - 1, serializable: true }));
    } catch (error) {
      if (error instanceof V3Error && error.status === GrpcStatus.OutOfRange) break;
      throw error;
    }
    if (kv === undefined) break;
    values.unshift(kv);
  }
  return values;
}
