// Runs etcdctl 3.5, which is in the folder of KV_NEWER_ETCD.

import { dirname, join } from "node:path";
import process from "node:process";
import { expect, test } from "vitest";
import { startKvctl } from "../../../../../testing/harness/holders.ts";
import { startSingle } from "../../../../../testing/harness/member.ts";
import { outputOf } from "../../../../../testing/harness/programs.ts";
import { SecureCluster } from "../../../../../testing/harness/secure-cluster.ts";
import { ServerProcess } from "../../../../../testing/harness/server-process.ts";
import { until } from "../../../../../testing/harness/until.ts";

const [ETCD_35 = ""] = (process.env["KV_NEWER_ETCD"] ?? "").split(":");
const ETCDCTL = join(dirname(ETCD_35), "etcdctl");

const printed = (program: ServerProcess, text: string) =>
  until(text, () => program.output.includes(text) || null);

test.skipIf(ETCD_35 === "")(
  "etcdctl keeps its keys, watch, lock and election through restarts",
  { timeout: 400_000 },
  async () => {
    await using cluster = await SecureCluster.start();
    const { ca, cert, key } = await cluster.addUser("app", { readwrite: ["/app/*"] });
    const flags = [
      `--endpoints=${cluster.endpoints.join(",")}`,
      `--cacert=${ca}`,
      `--cert=${cert}`,
      `--key=${key}`,
      "--dial-timeout=30s",
      "--command-timeout=30s",
    ];
    const run = (...args: string[]) => outputOf(ETCDCTL, [...flags, ...args]);
    const json = (...args: string[]) =>
      until(args.join(" "), async () => JSON.parse(await run(...args, "--write-out=json")));
    await using processes = new AsyncDisposableStack();
    const start = (...args: string[]) =>
      processes.use(new ServerProcess(args, { command: [ETCDCTL, ...flags] }));

    const holder = start("lock", "/app/lock", "--ttl=60");
    const leader = start("elect", "/app/election", "first");
    await printed(holder, "/app/lock/");
    await printed(leader, "first");
    const waiter = start("lock", "/app/lock", "--ttl=60");
    const candidate = start("elect", "/app/election", "second");
    const queues = async () =>
      [
        (await json("get", "--prefix", "/app/lock/")).kvs,
        (await json("get", "--prefix", "/app/election/")).kvs,
      ].flat();
    await until("both queues", async () => (await queues()).length === 4 || null);
    const queued = await queues();

    // etcdctl watch exits if its member has no leader. Like a script, this resumes after the last event.
    const events: { mod_revision: number; version: number }[] = [];
    const first: number = (await json("put", "/app/step", "0")).header.revision;
    const watch = () =>
      start("watch", "/app/step", `--rev=${(events.at(-1)?.mod_revision ?? first) + 1}`, "--write-out=json");
    let watcher = watch();
    let lineCount = 0;
    function receive(): void {
      const lines = watcher.output.split("\n").slice(lineCount, -1);
      lineCount += lines.length;
      for (const line of lines) for (const { kv } of JSON.parse(line).Events ?? []) events.push(kv);
      if (watcher.log.includes("watch was canceled (etcdserver: no leader)"))
        [watcher, lineCount] = [watch(), 0];
    }

    let step = 0;
    async function checkStep(): Promise<void> {
      await json("put", "/app/step", String(++step));
      const [{ value, version }] = (await json("get", "/app/step")).kvs;
      expect(atob(value)).toBe(String(step));
      const caughtUp = () => {
        receive();
        if (events.at(-1)?.version !== version) throw new Error(watcher.output + watcher.log);
        return true;
      };
      await until(`the event of step ${step}`, caughtUp);
      expect(events.map((event) => event.version)).toStrictEqual(events.map((_, index) => index + 2));
      expect(await queues()).toStrictEqual(queued);
      expect([waiter.output, candidate.output]).toStrictEqual(["", ""]);
    }
    await checkStep();
    await cluster.wrapLog(); // the waiters' revisions are now older than every member's log
    await cluster.killLeader(checkStep);
    await cluster.rollingRestart(checkStep);

    holder.signal("SIGINT");
    leader.signal("SIGINT");
    await printed(waiter, "/app/lock/");
    await printed(candidate, "second");

    await json("del", "/app/step");
    expect((await json("get", "/app/step")).kvs).toBeUndefined();
    await expect(run("put", "/other", "x")).rejects.toThrow("permission denied");
    expect(await json("endpoint", "health")).toMatchObject(cluster.endpoints.map(() => ({ health: true })));
    const statuses: { Status: { header: { member_id: number }; leader: number } }[] = await json(
      "endpoint",
      "status",
    );
    expect(statuses).toMatchObject(cluster.endpoints.map((Endpoint) => ({ Endpoint })));
    expect(statuses.filter(({ Status }) => Status.leader === Status.header.member_id)).toHaveLength(1);
  },
);

const untilHolds = (program: ServerProcess) => until("the lock", () => program.output || null);

test.skipIf(ETCD_35 === "").each([
  [["lock", "/job"], "/job"],
  [["elect", "job", "http://a"], "/~relative/job"],
])("etcdctl %j and kvctl lock %s exclude each other", async (args, directory) => {
  await using member = await startSingle(["--initial-feature-level=3"]);
  const endpoints = `--endpoints=${member.clientUrl}`;
  const run = (...words: string[]) => outputOf(ETCDCTL, [endpoints, ...words]);
  const contend = () => new ServerProcess(args, { command: [ETCDCTL, endpoints] });
  const untilKeys = (count: number) =>
    until(
      `${count} keys`,
      async () => JSON.parse(await run("get", "--prefix", "", "-w=json")).count === count || null,
    );

  await using first = contend();
  const [key = ""] = (await untilHolds(first)).split("\n");
  const second = startKvctl(
    member.clientUrl,
    "lock",
    "--ttl=600",
    directory,
    "--",
    "sh",
    "-c",
    "echo held; sleep 600",
  );
  await untilKeys(2);
  await run("put", "--ignore-lease", key, "proclaimed");
  await using third = contend();
  await untilKeys(3);
  expect([second.output, third.output]).toStrictEqual(["", ""]);

  first.signal("SIGINT");
  await untilHolds(second);
  await untilKeys(2);
  expect(third.output).toBe("");
  second.signal("SIGTERM");
  await untilHolds(third);
});
