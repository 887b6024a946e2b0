// Starts kvd builds with instrument.ts preloaded, and reads its counters.

import { join } from "node:path";
import process from "node:process";
import type { Server, ServerMember } from "./server.ts";
import { startServer } from "./servers.ts";

/** The counters of one process. */
export interface Counters {
  /** All bytes allocated on the JavaScript heap so far, including collected objects. */
  readonly allocatedBytes: number;
  /** The main thread's CPU time in its longest event-loop iteration since the previous reading, if measured. */
  readonly stallMs: number;
  /** How far the used heap has been above that of the previous reading. It is measured with the stalls. */
  readonly heapGrowthBytes: number;
}

/** A running kvd build. */
export interface Build {
  readonly name: "this" | "other";
  readonly server: Server;
}

/** Starts this build and `other`, which is the path of another build's `main.js`. */
export async function startBuilds(
  stack: AsyncDisposableStack,
  {
    other,
    members,
    measuresStalls,
    featureLevel = 3,
  }: { other: string | undefined; members: number; measuresStalls: boolean; featureLevel?: 3 },
): Promise<Build[]> {
  const instrument = new URL(measuresStalls ? "instrument.ts?stalls" : "instrument.ts", import.meta.url);
  const start = async (name: Build["name"], main: string): Promise<Build> => {
    const commands = {
      etcd: `${process.execPath} --import ${instrument.href} ${main}`,
      etcd3: "",
      consul: "",
    };
    return {
      name,
      server: stack.use(await startServer("etcd", { members, cpus: null, commands, featureLevel })),
    };
  };
  const own = await start("this", join(import.meta.dirname, "../../apps/kvd/dist/main.js"));
  return other === undefined ? [own] : [own, await start("other", other)];
}

const readingCounts = new WeakMap<ServerMember, number>();

/** Returns a member's current counters. */
export async function readCounters(member: ServerMember): Promise<Counters> {
  const count = (readingCounts.get(member) ?? 0) + 1;
  readingCounts.set(member, count);
  process.kill(member.process.pid, "SIGURG");
  const pattern = new RegExp(`counters ${count}: (\\{.*\\})`);
  await member.process.logged(pattern);
  return JSON.parse(pattern.exec(member.process.log)?.[1] ?? "") as Counters;
}
