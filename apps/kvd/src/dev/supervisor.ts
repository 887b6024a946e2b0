// Implements --dev: runs a temporary cluster as child processes, prints its endpoints and leader changes,
// restarts killed members, and deletes the data on exit.

import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { closeSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { formatBanner, isServingAt } from "../banner.ts";
import { etcdVariables } from "../config/environment.ts";
import type { FlagSet } from "../config/flag-set.ts";
import { addressOf } from "../config/listen-url.ts";
import { KvdError } from "../errors.ts";
import { isHangupIgnored, MAX_FEATURE_LEVEL } from "@kv/server/internal";
import { ignoreSignals } from "../process/signals.ts";
import { DEV_DIR_VARIABLE, memberReport, removeDevDir } from "./channel.ts";
import type { MemberReport } from "./channel.ts";
import { DEFAULT_PORT, planDevCluster } from "./plan.ts";
import type { DevMemberPlan } from "./plan.ts";

/** Long enough to watch the election and to use the cluster without the member. */
const RESTART_DELAY_MS = 10_000;
/** The number of log lines that are shown when a member fails. */
const FAILURE_LINES = 5;

interface DevMember extends DevMemberPlan {
  /** null while the member is down. */
  child: ChildProcess | null;
  report: MemberReport | null;
}

/**
 * Runs the cluster until a signal stops it, and resolves after it has deleted the data.
 *
 * @throws {KvdError} `E_VERIFY` for conflicting flags, `E_EXPLAINED` if a member fails.
 */
export async function runDevCluster(flags: FlagSet, print: (text: string) => void): Promise<void> {
  const plans = await planDevCluster(flags);
  ignoreSignals();
  const stop = Promise.withResolvers<void>();
  // A repeated signal must not interrupt the cleanup: under npm, Ctrl-C arrives from the terminal and from npm.
  for (const signal of ["SIGINT", "SIGTERM", "SIGQUIT", ...(isHangupIgnored() ? [] : ["SIGHUP"])])
    process.on(signal, () => stop.resolve());
  const cluster = new DevCluster(plans, flags, print);
  try {
    await Promise.race([stop.promise, cluster.run()]);
  } finally {
    await cluster.destroy();
  }
}

class DevCluster {
  readonly #dir = mkdtempSync(join(tmpdir(), "kvd-dev-"));
  readonly #members: readonly DevMember[];
  readonly #flags: FlagSet;
  readonly #print: (text: string) => void;
  readonly #failed = Promise.withResolvers<never>();
  #isReady = false;
  #isDestroyed = false;
  /** The term of the last leader that was printed. */
  #term = 0;

  constructor(plans: readonly DevMemberPlan[], flags: FlagSet, print: (text: string) => void) {
    this.#members = plans.map((plan) => ({ ...plan, child: null, report: null }));
    this.#flags = flags;
    this.#print = print;
  }

  /** Starts the members. Rejects if one of them fails. */
  run(): Promise<never> {
    for (const member of this.#members) this.#start(member);
    return this.#failed.promise;
  }

  /** Kills the members and deletes their data. A graceful shutdown would have nothing to preserve. */
  async destroy(): Promise<void> {
    this.#isDestroyed = true;
    const children = this.#members.flatMap(({ child }) => (child?.pid === undefined ? [] : [child]));
    const exits = children.map((child) => new Promise((resolve) => child.once("exit", resolve)));
    for (const child of children) child.kill("SIGKILL");
    await Promise.all(exits);
    removeDevDir(this.#dir);
  }

  #start(member: DevMember): void {
    const log = openSync(this.#logPath(member), "a");
    const child = spawnKvd([...member.args, `--data-dir=${join(this.#dir, member.name)}`], this.#dir, log);
    closeSync(log);
    member.child = child;
    child.on("error", this.#failed.reject);
    child.on("message", (message) => {
      // The channel may deliver a report after the exit event.
      if (this.#isDestroyed || member.child !== child) return;
      this.#onReport(member, memberReport.parse(message));
    });
    child.once("exit", (status, signal) => {
      member.child = null;
      member.report = null;
      if (!this.#isDestroyed) this.#onExit(member, status, signal);
    });
  }

  #onReport(member: DevMember, report: MemberReport): void {
    const wasHealthy = member.report?.isHealthy === true;
    member.report = report;
    if (!this.#isReady) return this.#maybePrintBanner();
    if (report.leader === report.member && report.raftTerm > this.#term) {
      this.#term = report.raftTerm;
      this.#print(`${member.name} is the leader (term ${report.raftTerm})\n`);
    }
    if (report.isHealthy !== wasHealthy)
      this.#print(`${member.name} is ${report.isHealthy ? "healthy" : "unhealthy"}\n`);
  }

  #onExit(member: DevMember, status: number | null, signal: NodeJS.Signals | null): void {
    const { name } = member;
    if (signal !== null && this.#isReady) {
      this.#print(`${name} was killed by ${signal} and restarts in ${RESTART_DELAY_MS / 1_000} s\n`);
      setTimeout(() => {
        if (this.#isDestroyed) return;
        this.#start(member);
        this.#print(`${name} restarted with PID ${member.child?.pid}\n`);
      }, RESTART_DELAY_MS);
    } else if (status === 0) {
      this.#print(`${name} was removed from the cluster\n`);
    } else {
      const lines = readFileSync(this.#logPath(member), "utf8").trimEnd().split("\n").slice(-FAILURE_LINES);
      const reason = `${name} exited with ${signal ?? `status ${status}`}`;
      process.stderr.write(`${lines.join("\n")}\n${reason}\n`);
      this.#failed.reject(new KvdError("E_EXPLAINED", reason));
    }
  }

  /** Prints the endpoints once every member serves requests at the requested feature level. */
  #maybePrintBanner(): void {
    const members = this.#members;
    const level =
      this.#flags.isSet("feature-level") && this.#flags.get("feature-level") === "0" ? 0 : MAX_FEATURE_LEVEL;
    if (!members.every(({ report }) => isServingAt(report, level))) return;
    const leader = members.find(({ report }) => report?.leader === report?.member);
    if (leader === undefined) return;
    this.#isReady = true;
    this.#term = leader.report?.raftTerm ?? 0;
    // Another server on the default port would otherwise receive the user's test writes unnoticed.
    const isDisplaced =
      !this.#flags.isSet("listen-client-urls") &&
      !members.some(({ clientUrl }) => addressOf(clientUrl).port === DEFAULT_PORT);
    const ignored = etcdVariables(process.env);
    const banner = formatBanner({
      heading: [
        `Development cluster is ready at feature level ${level}. Ctrl-C stops it and deletes its data.`,
        "",
        ...members.map(
          (member) =>
            `  ${member.name}  ${member.clientUrl}  PID ${member.child?.pid}${member === leader ? "  leader" : ""}`,
        ),
      ],
      clientUrls: members.map(({ clientUrl }) => clientUrl),
      hasConsole: this.#flags.get("ui") !== "off",
      featureLevel: level,
      files: ["Logs", join(this.#dir, "*.log")],
      rows: [
        ...(members.length >= 3 ? [["Failover", `kill -9 ${leader.child?.pid}`] as const] : []),
        ...(ignored.length > 0 ? [["Ignored", ignored.join(" ")] as const] : []),
      ],
      warning: isDisplaced
        ? `Another program uses port ${DEFAULT_PORT}. Set the endpoints, or clients connect to it.`
        : undefined,
    });
    this.#print(banner);
  }

  #logPath({ name }: DevMember): string {
    return join(this.#dir, `${name}.log`);
  }
}

/** Runs this program again, without the variables that could point it at real data or a service manager. */
function spawnKvd(args: readonly string[], dir: string, log: number): ChildProcess {
  const hidden = new Set([...etcdVariables(process.env), "NOTIFY_SOCKET"]);
  const inherited = Object.entries(process.env).filter(([name]) => !hidden.has(name));
  // The single executable has no script argument, and selects its program by argv[0].
  const isExecutable = process.getBuiltinModule("node:sea").isSea();
  const script = isExecutable ? [] : [...process.execArgv, ...process.argv.slice(1, 2)];
  return spawn(process.execPath, [...script, ...args], {
    argv0: isExecutable ? "kvd" : process.execPath,
    env: { ...Object.fromEntries(inherited), [DEV_DIR_VARIABLE]: dir },
    stdio: ["ignore", log, log, "ipc"],
  });
}
