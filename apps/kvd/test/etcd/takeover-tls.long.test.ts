// Takes over three members of etcd 3 that use auto-TLS, allowed names or CRLs.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Agent, request } from "undici";
import { describe, expect, test } from "vitest";
import {
  makeCertificate,
  writeCrl,
  type CertificateFiles,
} from "../../../../testing/harness/certificates.ts";
import { ETCD_35, Etcd3Cluster } from "../../../../testing/harness/etcd3-cluster.ts";
import type { Member } from "../../../../testing/harness/member.ts";
import { until } from "../../../../testing/harness/until.ts";
import { probe } from "../support/tls-probe.ts";

const PATIENT = { timeoutMs: 120_000 };

const caOf = (dir: string): CertificateFiles => ({ cert: join(dir, "ca.crt"), key: join(dir, "ca.key") });
const ownFilesOf = ({ dir }: Member): CertificateFiles => ({
  cert: join(dir, "member.crt"),
  key: join(dir, "member.key"),
});

describe.skipIf(ETCD_35 === "")("a takeover of three members", { timeout: 300_000 }, () => {
  test("keeps allowed names and CRLs, and applies a revocation under load", async () => {
    await using cluster = await Etcd3Cluster.start(3, {
      prepare: async ({ dir }) => writeCrl(join(dir, "crl"), caOf(join(dir, "..")), []),
      flagsOf: () => [
        "--peer-cert-allowed-cn=other,member",
        "--client-cert-allowed-hostname=other.test,127.0.0.1",
        "--client-crl-file=crl",
        "--peer-crl-file=crl",
      ],
    });
    const { members, root, dir } = cluster;
    const ca = caOf(dir);
    const issue = (name: string, host: string, subject: string) =>
      makeCertificate(dir, name, { ca, host, subject });
    const leaked = issue("leaked", "127.0.0.1", "member");
    const revoked = issue("revoked", "127.0.0.1", "member");
    const misnamed = issue("misnamed", "127.0.0.9", "misnamed");
    for (const member of members) writeCrl(join(member.dir, "crl"), ca, [revoked]);
    const access = () => Promise.all([leaked, revoked, misnamed].map((files) => servedPorts(members, files)));
    expect(await access()).toEqual([6, 0, 0]);

    await takeOver(cluster);
    expect(await access()).toEqual([6, 0, 0]);

    const leader = await cluster.healthy();
    const follower = members.find((member) => member !== leader)!;
    const remaining = members.filter((member) => member !== follower);
    await using goodAgent = agentOf(root);
    await using leakedAgent = agentOf(leaked);
    let acknowledgedCount = 0;
    let isLoading = true;
    const load = remaining.map(async (member) => {
      // oxlint-disable-next-line no-unmodified-loop-condition -- the test ends the load
      while (isLoading) {
        await put(member, goodAgent, crypto.randomUUID());
        acknowledgedCount++;
      }
    });
    await put(leader, leakedAgent, "leaked");
    const lockedOut = (async () => {
      for (;;) await put(leader, leakedAgent, "leaked");
    })().catch((error: unknown) => error);

    for (const member of remaining) writeCrl(join(member.dir, "crl"), ca, [leaked, ownFilesOf(follower)]);

    for (const member of remaining) {
      await member.process.logged(/code=tls-crl-reloaded kind=client/);
      await member.process.logged(/code=tls-crl-reloaded kind=peer revokedCount=2 closedCount=[1-9]/);
    }
    expect(await lockedOut).toBeInstanceOf(Error);
    await put(leader, goodAgent, "after");
    isLoading = false;
    await Promise.all(load);
    expect(await servedPorts(remaining, leaked)).toBe(0);
    expect(await cluster.etcdctl("get after --consistency=s", follower.clientUrl)).toBe("");
    const count = await cluster.etcdctl("get --prefix --count-only -w fields ", leader.clientUrl);
    expect(count).toContain(`"Count" : ${acknowledgedCount + 2}\n`);
  });

  test("keeps the peers' allowed host names and the clients' auto-TLS", async () => {
    let isAuto = false;
    await using cluster = await Etcd3Cluster.start(3, {
      flagsOf: () => [
        "--peer-cert-allowed-hostname=other.test,127.0.0.1",
        ...(isAuto
          ? [
              "--auto-tls",
              "--cert-file=",
              "--key-file=",
              "--client-cert-auth=false",
              "--self-signed-cert-validity=2",
            ]
          : []),
      ],
    });
    const { members, dir } = cluster;
    const misnamed = makeCertificate(dir, "misnamed", { ca: caOf(dir), host: "127.0.0.9" });
    await cluster.stop("SIGKILL");
    isAuto = true;
    await cluster.startEtcd();
    const pinned = members.map(({ dataDir }) => readFileSync(join(dataDir, "fixtures/client/cert.pem")));
    await using agent = agentOf(misnamed);
    const access = () =>
      Promise.all(
        members.map(async (member, at) => {
          await until("a write", () => put(member, agent, "a"), PATIENT);
          const verified = { ca: pinned[at], rejectUnauthorized: true };
          const probes = [
            probe(member.clientUrl, null, "http/1.1", verified),
            probe(member.peerUrl, ownFilesOf(member)),
            probe(member.peerUrl, misnamed),
          ];
          return (await Promise.all(probes)).map(({ isServed }) => isServed);
        }),
      );
    const expected = members.map(() => [true, true, false]);
    expect(await access()).toEqual(expected);

    await cluster.stop();
    await cluster.takeOver();

    expect(await access()).toEqual(expected);
    expect(members[0]!.process.log).not.toContain("data-dir-unknown-entry");
  });

  test("keeps the peers' auto-TLS", async () => {
    await using cluster = await Etcd3Cluster.start(3, {
      flagsOf: () => [
        "--peer-auto-tls",
        "--peer-cert-file=",
        "--peer-key-file=",
        "--peer-client-cert-auth=false",
      ],
    });
    await cluster.etcdctl("put a etcd");

    await takeOver(cluster);

    for (const url of cluster.endpoints) await cluster.etcdctl(`put b ${url}`, url);
    expect(await servedPorts(cluster.members, null)).toBe(3);
    expect(await cluster.etcdctl("get a c --print-value-only")).toBe(`etcd\n${cluster.endpoints[2]}\n`);
  });
});

async function takeOver(cluster: Etcd3Cluster): Promise<void> {
  await cluster.stop();
  await cluster.takeOver();
  await cluster.healthy();
}

/** Counts the client and peer ports that accept the certificate. */
async function servedPorts(members: readonly Member[], files: CertificateFiles | null): Promise<number> {
  const urls = members.flatMap(({ clientUrl, peerUrl }) => [clientUrl, peerUrl]);
  const probes = await Promise.all(urls.map((url) => probe(`${url}/version`, files)));
  return probes.filter(({ isServed }) => isServed).length;
}

function agentOf({ cert, key }: CertificateFiles): Agent & AsyncDisposable {
  const agent = new Agent({
    connect: { cert: readFileSync(cert), key: readFileSync(key), rejectUnauthorized: false },
  });
  return Object.assign(agent, { [Symbol.asyncDispose]: () => agent.destroy() });
}

async function put({ clientUrl }: Member, dispatcher: Agent, key: string): Promise<string> {
  const body = JSON.stringify({ key: btoa(key), value: btoa("1") });
  const response = await request(`${clientUrl}/v3/kv/put`, { method: "POST", body, dispatcher });
  const text = await response.body.text();
  if (response.statusCode !== 200) throw new Error(text);
  return text;
}
