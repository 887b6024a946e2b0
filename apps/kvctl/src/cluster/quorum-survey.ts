// Collects the members' own answers to which of them count toward quorum. Import this file lazily.
//
// Every member is queried, because the endpoint may run kv 1.5, which gives no answer, or may be cut off from its peers.

import { EtcdErrorCode, type Client, type Member, type RequestOptions } from "@kv/client";
import { isCode } from "@kv/client/internal";
import { nullOnFailure } from "../errors/format-error.ts";
import { probeMember, type MemberHealth } from "./member-health.ts";
import { listMemberDetails, type MemberDetails } from "./responses.ts";

/** What is known about one member. */
export interface SurveyedMember extends MemberHealth {
  /** Why the member does not count toward quorum, or null if no member has reported a reason. */
  readonly quorumFault: string | null;
  /** The last entry on its disk, if it has reported that. */
  readonly saved: NonNullable<MemberDetails["saved"]> | null;
}

export interface Survey {
  readonly members: readonly SurveyedMember[];
  /** The list of the leader, or else of another member. Null if no member serves it. */
  readonly details: readonly MemberDetails[] | null;
}

interface Report {
  readonly health: MemberHealth;
  readonly list: readonly MemberDetails[] | null;
}

/** Probes the members and returns the results in order. Failures become states. */
export async function surveyMembers(
  client: Client,
  members: readonly Member[],
  options: Pick<RequestOptions, "signal" | "timeoutMs">,
): Promise<Survey> {
  const reports = await Promise.all(members.map((member) => reportOf(client, member, members, options)));
  // An unhealthy member may be cut off, so only its report about itself counts.
  const healthy = reports.filter(({ health }) => health.state === "healthy");
  const surveyed = reports.map((report) => {
    const rowIn = ({ list }: Report): MemberDetails | undefined =>
      list?.find(({ id }) => id === report.health.member.id);
    const [quorumFault = null] = [report, ...healthy].flatMap((one) => rowIn(one)?.quorumFault ?? []);
    return { ...report.health, quorumFault, saved: rowIn(report)?.saved ?? null };
  });
  const preferred = [...healthy.filter(({ health }) => health.isLeader), ...healthy, ...reports];
  return { members: surveyed, details: preferred.find(({ list }) => list !== null)?.list ?? null };
}

async function reportOf(
  client: Client,
  member: Member,
  members: readonly Member[],
  options: Pick<RequestOptions, "signal" | "timeoutMs">,
): Promise<Report> {
  const { health, endpoint } = await probeMember(client, member, members, options.signal);
  if (endpoint === null || health.state === "other cluster") return { health, list: null };
  try {
    return { health, list: await listMemberDetails(client, { ...options, endpoint }) };
  } catch (error) {
    // etcd and gateways lack the route. Any other member without a report must not pass for healthy.
    if (isCode(error, EtcdErrorCode.NotImplemented)) return { health, list: null };
    return { health: { ...health, state: "unhealthy" }, list: nullOnFailure(error) };
  }
}
