// Members under MemoryMax=256M, which the kernel enforces.

import assert from "node:assert/strict";
import { environmentFile } from "../environment-file.ts";
import { CLONE, type Guest, type Machine } from "../guest.ts";
import { COMMANDS, FILES } from "../manual.ts";
import { edited } from "../page.ts";
import type { Scenario } from "../scenario.ts";
import { RAFT_TIMEOUT_VARIABLES } from "../timeouts.ts";

const LIMIT_MIB = 256;

/** What the limit must leave for the executable's pages and the page cache. */
const MARGIN_MIB = 48;

/** These rewrites nearly fill the budget, and exceed the raft log that the leader keeps for a stopped member. */
const REWRITES = { count: 400, keys: 150 };

type Placement = "unit" | "slice";

/** One member has the limit on its unit and one on its slice, and both apply every write. */
export const MEMORY: Scenario = {
  name: "memory",
  async run(guest, report) {
    const members = await guest.bootMachines();
    const [onUnit, onSlice] = members;
    const limited = [["unit", onUnit] as const, ["slice", onSlice] as const];
    await Promise.all(members.map(configureMember));
    await Promise.all(limited.map(([placement, member]) => limitMemory(member, placement)));
    await guest.run("sync && echo 3 > /proc/sys/vm/drop_caches");
    await Promise.all(members.map((member) => member.run(COMMANDS.enableUnit)));
    await untilReady(guest);
    const checkPeaks = async (phase: string): Promise<void> => {
      for (const [placement, member] of limited) {
        const peakMib = await takePeakMib(member);
        report(`${phase}, limit on the ${placement}: at most ${peakMib} MiB of anonymous memory`);
        assert.equal(await oomKills(member), 0);
        assert(peakMib > 0 && peakMib <= LIMIT_MIB - MARGIN_MIB);
      }
    };

    await fill(guest, onUnit, "small");
    await restart(guest, [onUnit, onSlice]);
    await checkPeaks("small keys and a restart");

    await guest.run(`curl -fsS -X DELETE 'http://${onUnit.address}:2379/v2/keys/load?recursive=true'`);
    await installSnapshot(guest, onUnit, onSlice);
    await installSnapshot(guest, onSlice, onUnit);
    await checkPeaks("rewrites and a snapshot");

    await fill(guest, onSlice, "large");
    await restart(guest, [onUnit, onSlice]);
    await checkPeaks("large values and a restart");
    for (const [, member] of limited) assert.doesNotMatch(await member.journal("kvd"), /Failed with result/);
  },
};

export const LOW_MEMORY: Scenario = {
  name: "low-memory",
  async run(guest) {
    const machine = await guest.bootMachine("a");
    await machine.run(COMMANDS.installUnit);
    await machine.run(COMMANDS.enableUnit);
    await machine.run(`
      { printf value=; head -c 1000000 /dev/zero | tr '\\0' x; } > /root/form
      curl -fsS --fail-early -X PUT --data @/root/form 'localhost:2379/v2/keys/[1-260]?noValueOnSuccess=true'
      systemctl stop kvd
    `);

    for (const placement of ["unit", "slice"] as const) {
      await limitMemory(machine, placement);
      await machine.run("journalctl --rotate --vacuum-time=1us");
      await assert.rejects(machine.run("systemctl start kvd"), /control process exited with error code/);
      await machine.run("systemctl stop kvd anon-peak && systemctl revert kvd");
      assert.match(await machine.journal("kvd"), /code=data-exceeds-memory/);
      assert.equal(await oomKills(machine), 0);
    }

    await machine.run("systemctl start kvd");
    assert.equal(await machine.run("kvctl get /260 | wc -c"), "1000001");
  },
};

/** Follows docs/deploy/systemd.md for a cluster without TLS. */
async function configureMember(member: Machine): Promise<void> {
  await member.run(COMMANDS.installUnit);
  await member.save(
    "/etc/default/kvd",
    environmentFile({ ETCD_NAME: member.name, ...RAFT_TIMEOUT_VARIABLES }),
  );
  const settings = edited(FILES.settingsWithoutTls, { $IP: member.address });
  await member.append("/etc/default/kvd", settings.replaceAll(/ +/g, "\n"));
}

/** Sets the limit, and starts to record the peak of kvd's anonymous memory. */
async function limitMemory(machine: Machine, placement: Placement): Promise<void> {
  const limit = `MemoryMax=${LIMIT_MIB}M`;
  const isOnSlice = placement === "slice";
  await machine.save("/etc/systemd/system/kv.slice", `[Slice]\n${limit}`);
  await machine.save(
    "/etc/systemd/system/kvd.service.d/limit.conf",
    `[Service]\n${isOnSlice ? "Slice=kv.slice" : limit}`,
  );
  // Touching Node.js gives the machine its own copy, so that the pages count against this member's limit.
  await machine.run(`
    touch /usr/local/bin/node
    systemctl daemon-reload
    systemd-run --unit anon-peak bash ${CLONE}/test/anon-peak.sh ${isOnSlice ? "kv" : "system"}.slice/kvd.service
  `);
}

/** Returns the peak since the previous call. */
async function takePeakMib(machine: Machine): Promise<number> {
  const peakBytes = await machine.run("tail -n 1 /run/anon-peak && systemctl kill --signal USR1 anon-peak");
  return Math.ceil(Number(peakBytes) / 2 ** 20);
}

/** Reads the machine's counter, because the unit's own starts again with each restart. */
async function oomKills(machine: Machine): Promise<number> {
  return Number(await machine.run("grep -Po '^oom_kill \\K.*' /sys/fs/cgroup/memory.events"));
}

function untilReady(guest: Guest): Promise<void> {
  return guest.until(`
    curl -fs --fail-early 'http://10.0.0.{1,2,3}:2379/readyz' &&
      [ "$(curl -fs 'http://10.0.0.{1,2,3}:2379/kv/features' | grep -o '"level":4' | wc -l)" -ge 3 ]`);
}

/** Runs guest/load.ts against a member. */
async function load(
  guest: Guest,
  { address }: Machine,
  flags: string,
): Promise<{ accepted: number; isFull: boolean }> {
  return JSON.parse(await guest.run(`node ${CLONE}/test/load.ts http://${address}:2379 ${flags}`));
}

async function fill(guest: Guest, member: Machine, kind: "small" | "large"): Promise<void> {
  const { accepted, isFull } = await load(guest, member, kind);
  assert(isFull && accepted > REWRITES.keys, `${accepted} requests were accepted`);
  assert.match(await member.journal("kvd"), /code=memory-budget-exceeded/);
}

async function restart(guest: Guest, members: readonly Machine[]): Promise<void> {
  for (const member of members) {
    await member.run("systemctl restart kvd");
    await untilReady(guest);
  }
}

/** Makes `member` miss so many writes through `other` that it needs the leader's snapshot. */
async function installSnapshot(guest: Guest, member: Machine, other: Machine): Promise<void> {
  await member.run("systemctl stop kvd");
  await guest.until(`curl -fs http://${other.address}:2379/readyz`);
  const outcome = await load(guest, other, `large ${REWRITES.count} ${REWRITES.keys}`);
  assert.deepEqual(outcome, { accepted: REWRITES.count, isFull: false });
  await member.run("systemctl start kvd");
  await untilReady(guest);
  assert.match(await member.journal("kvd"), /recovered store from a snapshot of the leader/);
}
