import { RaftNode } from "@kv/raft/node";
import { Store, type Lease } from "@kv/store";
import { expect, test, vi } from "vitest";
import { kindOf, type Proposal } from "../entries/kinds.ts";
import { decodeTxnRequest } from "../entries/txn/txn-codec.ts";
import { newTxnRequest } from "../entries/txn/txn-request.ts";
import { newV3Request } from "../entries/v3/v3-request.ts";
import { TestApi } from "../../test/support/http/api.ts";
import { LeaseExpirer } from "./lease-expirer.ts";

const ID = "0000000000000001";
const GRANT = { id: ID, ttl: 2, keptDepth: 0 };

test("a member ends a v3 lease within half a second after its TTL, whenever it was granted or renewed", async () => {
  await using api = await TestApi.start();
  const { server } = api;
  for (let round = 0; round < 10; round++) {
    await server.v3.grant(GRANT, null);
    if (round % 2 === 1) await api.advance(2_050).then(() => server.leases.renew(ID, null));
    await api.advance(2_000);
    expect(server.leases.local.get(ID, null)).not.toBeNull();
    await api.advance(420);
    expect(server.leases.local.get(ID, null)).toBeNull();
  }
  expect(server.metrics().txns).toMatchObject({ expired: 10, revoked: 0 });
});

test("a member keeps a lease that becomes due while its renewal is in raft", async () => {
  await using api = await TestApi.start();
  await api.server.v3.grant(GRANT, null);
  await api.advance(2_100);
  using submit = vi.spyOn(RaftNode.prototype, "submit");
  submit.mockImplementationOnce(function (this: RaftNode, data) {
    queueMicrotask(() => api.clock.advance(300));
    return this.submit(data);
  });

  await api.server.leases.renew(ID, null);
  await api.advance(1_000);

  expect(api.server.leases.local.get(ID, null)).not.toBeNull();
});

/** A leader that has just applied a grant. */
class Leader {
  readonly leases = new Store({ namespaces: ["/1"], now: () => 0n }).leases;
  readonly revoked = new Set<string>();
  nowMs = 0;
  term: number | null = 1;
  hasQuorum = true;
  unapplied: Uint8Array[] = [];
  readonly expirer = new LeaseExpirer({
    now: () => this.nowMs,
    leases: this.leases,
    leaderTerm: () => this.term,
    unapplied: () => this.unapplied,
    submit: (data) => decodeTxnRequest(data)?.leaseOps.forEach(({ lease }) => this.revoked.add(lease)),
  });

  constructor() {
    this.expirer.started(this.leases.grantFlat(ID, 2, null, 0) as Lease);
    this.expirer.started(this.leases.grant("0000000000000002", 2, null) as Lease);
  }

  propose(request: Proposal): void {
    this.unapplied.push(kindOf(request).encode({ ...request, idLow: 1 }));
  }

  runUntil(endMs: number): void {
    while (this.nowMs < endMs) {
      if ((this.nowMs += 100) % 500 === 0 && this.hasQuorum) this.leases.advanceClock(500);
      this.expirer.sweep();
    }
  }
}

const renewal = (lease: string) => newTxnRequest({ leaseOps: [{ op: "renew", lease, ttl: 0, owner: null }] });

test.each<[string, number, (leader: Leader) => unknown, string[]]>([
  [
    "only another lease is being renewed",
    2_100,
    (leader) => leader.propose(renewal("0000000000000003")),
    [ID],
  ],
  ["its renewal is unapplied", 2_100, (leader) => leader.propose(renewal(ID)), []],
  ["a grant of its ID is unapplied", 2_100, (leader) => leader.propose(newV3Request({ grant: GRANT })), []],
  ["it was renewed since the last tick", 2_100, (leader) => leader.leases.renew(ID, null), []],
  ["too much is unapplied", 2_100, (leader) => leader.unapplied.push(new Uint8Array(5_000_000)), []],
  ["the leader has stepped down", 2_100, (leader) => (leader.term = null), []],
  ["the leader was elected again", 2_100, (leader) => (leader.term = 3), []],
  ["the leader has lost quorum", 1_000, (leader) => (leader.hasQuorum = false), []],
  [
    "the leader was paused",
    1_000,
    (leader) => ((leader.nowMs += 1_000), leader.leases.advanceClock(1_000)),
    [],
  ],
])("decides on a due lease if %s", (_name, atMs, change, revoked) => {
  const leader = new Leader();
  leader.runUntil(atMs);
  change(leader);
  leader.runUntil(2_400);
  expect([...leader.revoked]).toEqual(revoked);
});
