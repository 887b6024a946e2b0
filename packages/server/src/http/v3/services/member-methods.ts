// The methods that list and change members, and transfer leadership. member/reconfigurer.ts has their safety checks.

import type { NodeId } from "@kv/raft";
import { nodeIdFromBigInt, nodeIdToBigInt } from "@kv/raft/internal";
import { ErrorCode, EtcdError } from "@kv/store";
import { MemberError, type ConfirmAccess, type Member } from "../../../api/server-api.ts";
import { audit } from "../../../auth/access/audit-record.ts";
import { QuorumLossError } from "../../../cluster/reconfig-check.ts";
import { UrlError } from "../../../cluster/urls.ts";
import { HEADER, type WithHeader } from "../../../entries/v3/key-messages.ts";
import { message, REPEATED } from "../../../entries/v3/schema.ts";
import { etcdV3Error, GrpcStatus, V3Error } from "../../../errors/v3-error.ts";
import { setMayFailOver } from "../../../propose/failover.ts";
import { logChange } from "../../call/audit-log.ts";
import type { V3Call } from "../call.ts";
import { unary, type Method, type V3Deps } from "../method.ts";

interface MemberMessage extends Omit<Member, "id"> {
  readonly id: bigint;
  readonly isLearner: boolean;
}

interface MembersResponse extends WithHeader {
  readonly members: readonly MemberMessage[];
}

const ID = [1, "unsigned", { json: "ID" }] as const;
const PEER_URLS = { ...REPEATED, json: "peerURLs" };

const MEMBER = message<MemberMessage>({
  id: ID,
  name: [2, "string"],
  peerUrls: [3, "string", PEER_URLS],
  clientUrls: [4, "string", { ...REPEATED, json: "clientURLs" }],
  isLearner: [5, "bool", { json: "isLearner" }],
});

const ID_REQUEST = message<{ id: bigint }>({ id: ID });
const MEMBERS_RESPONSE = message<MembersResponse>({ ...HEADER, members: [2, () => MEMBER, REPEATED] });

export function memberMethods({ server, logger }: V3Deps): Method[] {
  const messageOf = (member: Member): MemberMessage => ({
    ...member,
    id: nodeIdToBigInt(member.id),
    isLearner: server.learners().includes(member.id),
  });
  /** A member can learn of its own removal from its peers, and then still lists itself. */
  const list = (call: V3Call, removed?: NodeId): MembersResponse => ({
    header: call.header(0),
    members: server
      .members()
      .filter(({ id }) => id !== removed)
      .map(messageOf),
  });
  const change = async <T>(
    call: V3Call,
    details: Record<string, unknown>,
    run: (confirm: ConfirmAccess) => Promise<T>,
  ): Promise<T> => {
    audit(call.request, { details });
    call.beginWrite();
    setMayFailOver(call.request, false); // a membership change is proposed without its caller
    try {
      const result = await run(() => call.confirmAccess());
      logChange(call.request, logger, server.etcdIndex);
      return result;
    } catch (error) {
      // etcd's text does not name the members that are down.
      if (error instanceof QuorumLossError && error.kind === "unhealthy")
        logger.warn("membership change failed", {
          code: "member-change-failed",
          reason: error.code,
          error: error.message,
        });
      if (error instanceof UrlError) throw etcdV3Error("member-bad-urls");
      if (!(error instanceof MemberError)) throw error;
      audit(call.request, { isFailed: true }); // even if etcd's status is 500
      throw errorOf(error);
    }
  };
  return [
    unary({
      name: "/etcdserverpb.Cluster/MemberList",
      paths: ["/cluster/member/list"],
      access: "public",
      request: message<{ linearizable: boolean }>({ linearizable: [1, "bool"] }),
      response: MEMBERS_RESPONSE,
      async handle(call, { linearizable }) {
        if (linearizable) await call.readBarrier();
        return list(call);
      },
    }),
    unary({
      name: "/etcdserverpb.Cluster/MemberAdd",
      paths: ["/cluster/member/add"],
      access: "root",
      request: message<Pick<MemberMessage, "peerUrls" | "isLearner">>({
        peerUrls: [1, "string", PEER_URLS],
        isLearner: [2, "bool", { json: "isLearner" }],
      }),
      response: message<MembersResponse & { member?: MemberMessage }>({
        ...HEADER,
        member: [2, () => MEMBER],
        members: [3, () => MEMBER, REPEATED],
      }),
      async handle(call, { peerUrls, isLearner }) {
        const details = { peerURLs: peerUrls, isLearner };
        const member = await change(call, details, (confirm) =>
          server.addMember(peerUrls, { isLearner, etcd3Checks: true, confirm }),
        );
        audit(call.request, { details: { id: member.id, ...details } });
        return { ...list(call), member: messageOf(member) };
      },
    }),
    unary({
      name: "/etcdserverpb.Cluster/MemberPromote",
      paths: ["/cluster/member/promote"],
      access: "root",
      request: ID_REQUEST,
      response: MEMBERS_RESPONSE,
      async handle(call, request) {
        const id = nodeIdFromBigInt(request.id);
        await change(call, { id }, async (confirm) => {
          await confirm();
          await server.maintenance.promoteLearner(id);
        });
        return list(call);
      },
    }),
    unary({
      name: "/etcdserverpb.Cluster/MemberUpdate",
      paths: ["/cluster/member/update"],
      access: "root",
      request: message<Pick<MemberMessage, "id" | "peerUrls">>({
        id: ID,
        peerUrls: [2, "string", PEER_URLS],
      }),
      response: MEMBERS_RESPONSE,
      async handle(call, request) {
        const id = nodeIdFromBigInt(request.id);
        await change(call, { id, peerURLs: request.peerUrls }, (confirm) =>
          confirm().then(() => server.updateMember(id, request.peerUrls)),
        );
        return list(call);
      },
    }),
    unary({
      name: "/etcdserverpb.Cluster/MemberRemove",
      paths: ["/cluster/member/remove"],
      access: "root",
      request: ID_REQUEST,
      response: MEMBERS_RESPONSE,
      async handle(call, request) {
        const id = nodeIdFromBigInt(request.id);
        await change(call, { id }, (confirm) => server.removeMember(id, { confirm }));
        return list(call, id);
      },
    }),
    unary({
      name: "/etcdserverpb.Maintenance/MoveLeader",
      paths: ["/maintenance/transfer-leadership"],
      access: "root",
      request: message<{ targetId: bigint }>({ targetId: [1, "unsigned", { json: "targetID" }] }),
      response: message<object>({}),
      async handle(call, { targetId }) {
        const leader = nodeIdFromBigInt(targetId);
        await change(call, { leader }, () => {
          if (server.leader !== server.id) throw etcdV3Error("not-leader");
          return server.maintenance.transferLeadership(leader).catch((error: unknown) => {
            const isRejected = error instanceof EtcdError && error.errorCode === ErrorCode.InvalidField;
            throw isRejected ? etcdV3Error("bad-transferee") : error;
          });
        });
        return {};
      },
    }),
  ];
}

function errorOf(error: MemberError): Error {
  if (error instanceof QuorumLossError) return etcdV3Error(error.kind);
  const { code, message: text } = error;
  if (code === "E_ID_NOT_FOUND" || code === "E_ID_REMOVED") return etcdV3Error("member-not-found");
  if (code === "E_ID_EXISTS") return etcdV3Error("member-exists");
  if (code === "E_PEER_URL_EXISTS") return etcdV3Error("peer-url-exists");
  if (code === "E_NOT_ENOUGH_STARTED" || code === "E_LAST_VOTER") return etcdV3Error("not-enough-started");
  // The router records the outcome of this error as unknown.
  if (code === "E_TIMEOUT" || code === "E_STOPPED") return new EtcdError(ErrorCode.RaftInternal, text, 0);
  return new V3Error(GrpcStatus.FailedPrecondition, text);
}
