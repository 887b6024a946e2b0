// The members of the cluster and how to change them.

import type { ApiRequest, RequestOptions, Requester } from "./requester.ts";
import { decode } from "./decoder.ts";
import { memberDecoder, membersDecoder } from "./schemas.ts";
import type { Member } from "./schemas.ts";

const JSON_TYPE = "application/json";

/** Answered by a member on its own, at once, and to everybody: 200, or 503 without a leader, of kv also when it is not healthy. */
export const HEALTHY_LEADER_PATH = "/v2/members/leader?healthy=true";

/** What {@link Members.leader} takes. */
export interface LeaderOptions extends RequestOptions {
  /**
   * Only a member that could take a write may answer, not one whose disk hangs; requests that follow go to that one. Members of
   * etcd answer as without.
   */
  readonly healthy?: boolean | undefined;
}

/** Reads and changes the membership. Changes are never sent twice. */
export class Members {
  readonly #requester: Requester;

  constructor(requester: Requester) {
    this.#requester = requester;
  }

  /** All members by id, as the answering server knows them; works without a leader. */
  async list(options: RequestOptions = {}): Promise<readonly Member[]> {
    const answer = await this.#requester.send({ method: "GET", path: "/v2/members", isSafe: true, options });
    return decode(membersDecoder, answer).members;
  }

  /**
   * The leader.
   *
   * @throws {EtcdError} status 503 if no endpoint knows one
   */
  async leader(options: LeaderOptions = {}): Promise<Member> {
    const answer = await this.#requester.send({
      method: "GET",
      path: options.healthy === true ? HEALTHY_LEADER_PATH : "/v2/members/leader",
      isSafe: true,
      options,
    });
    return decode(memberDecoder, answer);
  }

  /** Adds a member that has yet to start. */
  async add(peerURLs: readonly string[], options: RequestOptions = {}): Promise<Member> {
    const answer = await this.#requester.send(change("POST", "/v2/members", options, peerURLs));
    return decode(memberDecoder, answer);
  }

  /** Removes a member for good. */
  async remove(id: string, options: RequestOptions = {}): Promise<void> {
    await this.#requester.send(change("DELETE", memberPath(id), options));
  }

  /** Replaces the peer URLs of a member. */
  async update(id: string, peerURLs: readonly string[], options: RequestOptions = {}): Promise<void> {
    await this.#requester.send(change("PUT", memberPath(id), options, peerURLs));
  }
}

function change(
  method: ApiRequest["method"],
  path: string,
  options: RequestOptions,
  peerURLs?: readonly string[],
): ApiRequest {
  const request = { method, path, isSafe: false, options };
  return peerURLs === undefined
    ? request
    : { ...request, body: { type: JSON_TYPE, text: JSON.stringify({ peerURLs }) } };
}

function memberPath(id: string): string {
  return `/v2/members/${encodeURIComponent(id)}`;
}
