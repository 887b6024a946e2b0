// How the cluster is: a verdict, two charts, and each member.

import { age, number, size } from "../parts/words.ts";
import { Chart } from "./chart.tsx";
import { verdictOn } from "./verdict.ts";
import { behindOf, memberName, type ClusterView, type MemberView } from "./view.ts";
import { cluster, clusterProblem, samples } from "./watch.ts";

export function ClusterPage() {
  const view = cluster.value;
  if (clusterProblem.value !== null) {
    return (
      <main class="page">
        <Verdict
          state="down"
          title="No answer from this member"
          detail={`${clusterProblem.value} The page asks again every two seconds. Other members may be well: they have this page, too.`}
        />
      </main>
    );
  }
  if (view === null) return <main class="page" />;
  const leader = view.members.find(({ id }) => id === view.leader);
  const answering = view.members.find(({ id }) => id === view.answeredBy);
  const best = leader?.status ?? answering?.status;
  return (
    <main class="page cluster">
      <Verdict {...verdictOn(view)} />
      <div class="charts">
        <Chart
          title="Writes per second"
          values={samples.value.map(({ writesPerSecond }) => writesPerSecond)}
        />
        {view.members.length > 1 && (
          <Chart
            title="Entries the slowest member is behind"
            values={samples.value.map(({ behind }) => behind)}
          />
        )}
      </div>
      <div class="members">
        {view.members.map((member) => (
          <MemberCard key={member.id} member={member} view={view} />
        ))}
      </div>
      <dl class="figures">
        <Figure name="Term" value={number(best?.term ?? 0)} />
        <Figure name="Committed index" value={number(best?.commit ?? 0)} />
        <Figure name="Watchers here" value={number(view.watchers)} />
        <Figure name="Cluster id" value={view.clusterId} />
        <Figure
          name="Answered by"
          value={answering === undefined ? view.answeredBy : memberName(answering)}
        />
      </dl>
    </main>
  );
}

function Verdict(props: { readonly state: string; readonly title: string; readonly detail: string }) {
  return (
    <section class={`verdict ${props.state}`} role="status">
      <span class="dot" />
      <div>
        <h1>{props.title}</h1>
        <p>{props.detail}</p>
      </div>
    </section>
  );
}

function MemberCard({ member, view }: { readonly member: MemberView; readonly view: ClusterView }) {
  const { id, status, isReachable, clientUrls } = member;
  const isLeader = id === view.leader;
  const role = !isReachable
    ? "unreachable"
    : isLeader
      ? "leader"
      : status?.role === "candidate"
        ? "candidate"
        : "follower";
  const leader = view.members.find((one) => one.id === view.leader);
  return (
    <article class={`member ${role}`}>
      <h2>
        <span class="dot" />
        {memberName(member)}
        <span class="role">{role}</span>
      </h2>
      {isReachable ? (
        <dl>
          <Figure name="Behind by" value={behindWords(behindOf(view, id))} />
          <Figure
            name="Answers the leader in"
            value={latencyWords(leader?.status?.followers?.[id]?.latencyMs ?? null)}
          />
          {status !== null && (
            <>
              <Figure name="Running for" value={age(Math.max(1_000, status.uptimeMs))} />
              <Figure name="Memory" value={size(status.memoryBytes)} />
              <Figure name="Version" value={status.version} />
            </>
          )}
        </dl>
      ) : (
        <p class="note">{member.name === "" ? "It has not started yet." : "No answer."}</p>
      )}
      {isReachable && status === null && (
        <p class="note">It does not tell more: it is etcd, or an early kvd.</p>
      )}
      <p class="urls">{clientUrls.join(" ")}</p>
    </article>
  );
}

function Figure({ name, value }: { readonly name: string; readonly value: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  );
}

function behindWords(behind: number | null): string {
  if (behind === null) return "–";
  return behind === 0 ? "nothing" : number(behind);
}

function latencyWords(latencyMs: number | null): string {
  if (latencyMs === null) return "–";
  return latencyMs < 0.1
    ? "under 0.1 ms"
    : `${latencyMs < 10 ? latencyMs.toFixed(1) : Math.round(latencyMs)} ms`;
}
