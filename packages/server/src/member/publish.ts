// Publishes the member's name and client URLs to the cluster after each start.

import type { Logger } from "@kv/http";
import { newRequest } from "../entries/v2/request.ts";
import { attributesPath } from "../cluster/cluster.ts";
import { attributesJson, type AttributeMarks } from "../cluster/member.ts";
import type { NodeId } from "@kv/raft";
import type { Member } from "../api/server-api.ts";
import type { Proposals } from "../propose/proposals.ts";
import { reasonOf } from "../errors/fatal-errors.ts";
import { NO_CALLER } from "../propose/access-guards.ts";

export interface PublishDeps {
  readonly id: NodeId;
  readonly clusterId: NodeId;
  readonly name: string;
  readonly clientUrls: readonly string[];
  readonly marks: () => AttributeMarks;
  readonly proposals: Proposals;
  readonly logger: Logger;
  readonly isStopped: () => boolean;
  /**
   * Resolves when a leader is known. Each attempt waits for it, because a proposal without a leader is lost.
   */
  readonly whenLeaderKnown: () => Promise<void>;
  /** Resolves when a snapshot has been restored. The snapshot may cover the awaited entry. */
  readonly whenRestored: () => Promise<void>;
  readonly onPublished: () => void;
  /** Returns this member's record in the cluster, or null. */
  readonly known: () => Pick<Member, "name"> | null;
  /** Waits between a failed attempt and the next. */
  readonly pause: () => Promise<void>;
}

/** Proposes the attributes until they are applied or the server stops. Never rejects. */
export async function publish(deps: PublishDeps): Promise<void> {
  const { id, name, clientUrls, logger } = deps;
  let isRenameLogged = false;
  while (!deps.isStopped()) {
    // Attempts are sequential, because each depends on the outcome of the previous one.
    await deps.whenLeaderKnown();
    if (deps.isStopped()) break;
    const previousName = deps.known()?.name ?? "";
    if (previousName !== "" && previousName !== name && !isRenameLogged) {
      isRenameLogged = true;
      logger.warn("data directory was last used under a different member name", {
        code: "member-name-changed",
        member: id,
        previousName,
        name,
      });
    }
    const request = newRequest("PUT", attributesPath(id));
    request.val = attributesJson(name, clientUrls, deps.marks());
    try {
      const isApplied = await Promise.race([
        deps.proposals.propose(request, NO_CALLER).then(() => true),
        deps.whenRestored().then(() => false),
      ]);
      if (!isApplied) continue;
      // Scripts wait for this exact text.
      logger.info(
        `published {Name:${name} ClientURLs:[${clientUrls.join(" ")}]} to cluster ${deps.clusterId}`,
      );
      deps.onPublished();
      return;
    } catch (error) {
      if (deps.isStopped()) break;
      logger.error("publish error", { code: "publish-failed", reason: reasonOf(error) });
      await deps.pause();
    }
  }
  logger.info("aborting publish because server is stopped");
}
