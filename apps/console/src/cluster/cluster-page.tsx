// The Cluster page: a health summary, two charts and a card per member.

import { formatSize } from "@kv/shared/size";
import type { ComponentChildren } from "preact";
import { age, number } from "../parts/format.ts";
import { Chart } from "./chart.tsx";
import { describeFaults, healthOf, type Health } from "./health.ts";
import { BackupButton, TransferButton } from "./operations.tsx";
import { lagOf, memberName, type ClusterView, type MemberView } from "./view.ts";
import { cluster, clusterProblem, samples } from "./watch.ts";

export function ClusterPage() {
  const view = cluster.value;
  if (clusterProblem.value !== null) {
    return (
      <main class="page">
        <HealthBanner
          state="down"
          title="This member is unreachable"
          detail={`${clusterProblem.value} Retrying every 2 seconds. Other members may be healthy.`}
        />
      </main>
    );
  }
  if (view === null) return <main class="page" />;
  const leader = view.members.find(({ id }) => id === view.leader);
  const responder = view.members.find(({ id }) => id === view.answeredBy);
  const best = leader?.status ?? responder?.status;
  return (
    <main class="page cluster">
      <HealthBanner {...healthOf(view)} />
      <div class="charts">
        <Chart
          title="Writes per second"
          points={samples.value.map(({ atMs, writesPerSecond }) => [atMs, writesPerSecond])}
        />
        {view.members.length > 1 && (
          <Chart
            title="Maximum follower lag (entries)"
            points={samples.value.map(({ atMs, behind }) => [atMs, behind])}
          />
        )}
      </div>
      <div class="members">
        {view.members.map((member) => (
          <MemberCard key={member.id} member={member} view={view} />
        ))}
      </div>
      <dl class="figures">
        <Metric name="Term" value={String(best?.term ?? 0)} />
        <Metric name="Commit index" value={String(best?.commit ?? 0)} />
        <Metric name="Watchers on this member" value={number(view.watchers)} />
        <Metric name="Feature level" value={String(view.featureLevel)} />
        <Metric name="Cluster ID" value={view.clusterId} />
        <Metric name="Served by" value={responder === undefined ? view.answeredBy : memberName(responder)} />
      </dl>
      {view.upgradeCommand !== null && (
        <p class="note">
          Some features are off at this level, such as writes that apply once and survive failover. To enable
          them permanently, run <code>{view.upgradeCommand}</code>.
        </p>
      )}
      <BackupButton view={view} />
    </main>
  );
}

/** A coloured summary, followed by its actions. */
export function HealthBanner(props: Health & { readonly children?: ComponentChildren }) {
  return (
    <section class={`verdict ${props.state}`} role="status">
      <span class="dot" />
      <div class="space">
        <h1>{props.title}</h1>
        <p>{props.detail}</p>
      </div>
      {props.children}
    </section>
  );
}

function MemberCard({ member, view }: { readonly member: MemberView; readonly view: ClusterView }) {
  const { id, status, isReachable, clientUrls, peerUrls } = member;
  const role = roleOf(member, view);
  const followers = view.members.find((one) => one.id === view.leader)?.status?.followers;
  const lag = lagOf(view, id);
  const isSick = isReachable && member.quorumFault !== null;
  return (
    <article class={`member ${role}${isSick ? " warn" : ""}`}>
      <h2>
        <span class="dot" />
        {memberName(member)}
        <span class="role">{role}</span>
      </h2>
      {isSick && <p class="note">{describeFaults([member])}, so it cannot acknowledge writes.</p>}
      {isReachable ? (
        <dl>
          <Metric name="Lag" value={lag === null ? "–" : number(lag)} />
          <Metric name="Latency" value={formatLatency(followers?.[id]?.latencyMs ?? null)} />
          {status !== null && (
            <>
              <Metric name="Uptime" value={age(Math.max(1_000, status.uptimeMs))} />
              <Metric name="Memory" value={formatSize(status.memoryBytes)} />
              <Metric name="kvd version" value={status.programVersion ?? "–"} />
            </>
          )}
        </dl>
      ) : (
        <p class="note">{describeAbsence(member)}</p>
      )}
      {isReachable && status === null && <p class="note">No details available: this member runs etcd.</p>}
      <dl class="urls">
        <Metric name="ID" value={id} />
        <Metric name="Peer URL" value={peerUrls.join(" ")} />
        <Metric name="Client URL" value={clientUrls.join(" ") || "–"} />
      </dl>
      <TransferButton member={member} view={view} />
    </article>
  );
}

function roleOf({ id, isReachable, isLearner, status }: MemberView, view: ClusterView): string {
  if (!isReachable) return "unreachable";
  if (id === view.leader) return "leader";
  if (isLearner === true) return "learner";
  return status?.role === "candidate" ? "candidate" : "follower";
}

function describeAbsence({ name, lastSeenAgoMs }: MemberView): string {
  if (name === "") return "Not started yet.";
  if (lastSeenAgoMs === undefined) return "Not responding.";
  return `Not responding. Last seen ${age(Math.max(1_000, lastSeenAgoMs))} ago.`;
}

function Metric({ name, value }: { readonly name: string; readonly value: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd>{value}</dd>
    </div>
  );
}

function formatLatency(latencyMs: number | null): string {
  if (latencyMs === null) return "–";
  return latencyMs < 0.1 ? "< 0.1 ms" : `${latencyMs < 10 ? latencyMs.toFixed(1) : Math.round(latencyMs)} ms`;
}
