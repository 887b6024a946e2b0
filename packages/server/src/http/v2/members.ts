// HTTP handler for /v2/members: lists and changes cluster membership.

import type { Logger } from "@kv/http";
import { HttpBodyError, type HttpHeaders, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { parseNodeId } from "@kv/raft/codec";
import type { NodeId } from "@kv/raft";
import { EtcdError } from "@kv/store";
import { quoteJson } from "@kv/store/internal";
import { fromBodyError } from "../../errors/rejection.ts";
import { audit } from "../../auth/access/audit-record.ts";
import type { Authorizer } from "../../auth/authorizer.ts";
import { QuorumLossError } from "../../cluster/reconfig-check.ts";
import {
  MemberError,
  type Member,
  type MemberChangeOptions,
  type MemberErrorCode,
  type Server,
} from "../../api/server-api.ts";
import {
  clusterIdHeader,
  internalError,
  JSON_TYPE,
  messageResponse,
  methodNotAllowed,
  methodNotAllowedHere,
  noRootResponse,
} from "../encoding/responses.ts";
import { logChange } from "../call/audit-log.ts";
import { MemberRequestError, readPeerUrls } from "./member-request.ts";
import { drainBody } from "../call/drain-body.ts";
import { confirmRoot, NotRootError, requireRoot } from "../call/require-root.ts";

/** The errors whose message is returned to the client. */
const STATUS: Readonly<Partial<Record<MemberErrorCode, number>>> = {
  E_ELSEWHERE: 403,
  E_ID_EXISTS: 409,
  E_PEER_URL_EXISTS: 409,
  E_LAST_VOTER: 409,
  E_NO_PEER_URL: 409,
};

/** Serves `/v2/members` and all paths under it. */
export class MembersHandler {
  readonly #server: Server;
  readonly #logger: Logger;
  readonly #authorizer: Pick<Authorizer, "isRoot" | "isEnabled">;
  readonly #headers: HttpHeaders;

  constructor(
    server: Server,
    deps: { readonly logger: Logger; readonly authorizer: Pick<Authorizer, "isRoot" | "isEnabled"> },
  ) {
    this.#server = server;
    this.#authorizer = deps.authorizer;
    this.#logger = deps.logger;
    this.#headers = [clusterIdHeader(server.clusterId)];
  }

  /** Handles a request. `rest` is the clean path after `/v2/members`. */
  handle(request: HttpRequest, rest: string): HttpResponse | Promise<HttpResponse> {
    const name = rest.slice(1);
    switch (request.method) {
      case "GET":
        return this.#get(name, request.query);
      case "POST":
        return this.#asRoot(request, () => this.#add(request));
      case "DELETE":
      case "PUT":
        return this.#asRoot(request, () => this.#removeOrUpdate(request, name));
      default:
        return methodNotAllowed("GET,POST,DELETE,PUT");
    }
  }

  #get(name: string, query: string): HttpResponse {
    const members = this.#server.members();
    if (name === "") return this.#json(200, `{"members":[${members.map(memberJson).join(",")}]}`);
    if (name !== "leader") return messageResponse(404, "Not found", this.#headers);
    const leader = members.find((member) => member.id === this.#server.leader);
    if (leader === undefined) return messageResponse(503, "During election", this.#headers);
    // A member with a hung disk still knows its leader but stalls writes and watches. etcd ignores this
    // query, so clients can send it to both.
    if (new URLSearchParams(query).get("healthy") === "true" && !this.#server.isHealthy())
      return messageResponse(503, "Not healthy", this.#headers);
    return this.#json(200, memberJson(leader));
  }

  async #asRoot(request: HttpRequest, change: () => Promise<HttpResponse>): Promise<HttpResponse> {
    try {
      await requireRoot(this.#authorizer, request);
      const response = await change();
      if (response.status < 300) logChange(request, this.#logger, this.#server.etcdIndex);
      return response;
    } catch (error) {
      return this.#fail(error);
    }
  }

  async #add(request: HttpRequest): Promise<HttpResponse> {
    const urls = await this.#readPeerUrls(request);
    return this.#json(201, memberJson(await this.#server.addMember(urls, this.#changeOptions(request))));
  }

  async #removeOrUpdate(request: HttpRequest, name: string): Promise<HttpResponse> {
    if (name === "") return methodNotAllowedHere(this.#headers);
    const id = memberIdOf(name);
    if (id === null) return this.#noSuchMember(name);
    try {
      if (request.method === "DELETE") {
        await drainBody(request);
        await requireRoot(this.#authorizer, request);
        await this.#server.removeMember(id, this.#changeOptions(request));
      } else {
        const urls = await this.#readPeerUrls(request);
        await this.#confirm(request);
        await this.#server.updateMember(id, urls);
      }
      return { status: 204, headers: this.#headers, body: null };
    } catch (error) {
      const code = error instanceof MemberError ? error.code : null;
      if (code === "E_ID_NOT_FOUND") return this.#noSuchMember(id);
      // etcd returns 500 for an update of a removed ID.
      if (code !== "E_ID_REMOVED" || request.method !== "DELETE") throw error;
      return messageResponse(410, `Member permanently removed: ${id}`, this.#headers);
    }
  }

  async #readPeerUrls(request: HttpRequest): Promise<readonly string[]> {
    const urls = await readPeerUrls(request);
    audit(request, { details: { peerURLs: urls } });
    await requireRoot(this.#authorizer, request);
    return urls;
  }

  #confirm(request: HttpRequest): Promise<void> {
    return confirmRoot(this.#authorizer, this.#server, request, false);
  }

  #changeOptions(request: HttpRequest): MemberChangeOptions {
    return this.#authorizer.isEnabled ? { confirm: () => this.#confirm(request) } : {};
  }

  #json(status: number, json: string): HttpResponse {
    return { status, headers: [JSON_TYPE, ...this.#headers], body: `${json}\n` };
  }

  #noSuchMember(name: string): HttpResponse {
    return messageResponse(404, `No such member: ${name}`, this.#headers);
  }

  /** Converts an error to a response. etcd has none but 500 for timeouts and shutdown. */
  #fail(error: unknown): HttpResponse {
    if (error instanceof NotRootError) return noRootResponse();
    if (error instanceof MemberRequestError)
      return messageResponse(error.status, error.message, this.#headers);
    if (error instanceof HttpBodyError) {
      if (error.code === "too_large") return messageResponse(400, error.message, this.#headers);
      throw error; // the client has disconnected
    }
    if (error instanceof MemberError) {
      const status = error instanceof QuorumLossError ? 409 : STATUS[error.code];
      if (status !== undefined) return messageResponse(status, error.message, this.#headers);
      this.#logger.warn("membership change failed", {
        code: "member-change-failed",
        reason: error.code,
        error: error.message,
      });
    } else if (!(fromBodyError(error) instanceof EtcdError)) {
      this.#logger.error("membership change failed unexpectedly", {
        code: "request-failed",
        error: String(error),
      });
    }
    return internalError(this.#headers);
  }
}

/** Parses a hex member ID with optional leading zeros. Returns null if it is invalid. */
function memberIdOf(text: string): NodeId | null {
  const digits = /^0*([0-9a-fA-F]{1,16})$/.exec(text)?.[1];
  return digits === undefined ? null : parseNodeId(digits);
}

function memberJson(member: Member): string {
  return (
    `{"id":"${member.id}","name":${quoteJson(member.name)}` +
    `,"peerURLs":[${member.peerUrls.map(quoteJson).join(",")}]` +
    `,"clientURLs":[${member.clientUrls.map(quoteJson).join(",")}]}`
  );
}
