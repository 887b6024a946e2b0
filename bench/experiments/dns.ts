// Compares `kvctl dns` with Consul's DNS interface. Each service has ten instances.
//
//   pnpm bench dns [--services 1000,10000] [--seconds 2] [--rounds 5]

import { createSocket } from "node:dgram";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { freePorts, nextHost } from "../../testing/harness/addresses.ts";
import { KVCTL_MAIN } from "../../testing/harness/built-programs.ts";
import { startSingle } from "../../testing/harness/member.ts";
import { outputOf } from "../../testing/harness/programs.ts";
import { ServerProcess } from "../../testing/harness/server-process.ts";
import { until } from "../../testing/harness/until.ts";
import { startConsul } from "../harness/consul.ts";
import { cpuSeconds } from "../harness/cpu-time.ts";
import { median } from "../harness/median.ts";

const IPS = Array.from({ length: 10 }, (_, n) => `10.0.0.${n + 1}`);
const IN_FLIGHT = 32;
const TYPES = { A: 1, SRV: 33 };
/** An OPT record that allows 4,096 bytes. Without it, Consul returns only three records. */
const EDNS = Buffer.from("0000291000000000000000", "hex");

interface Target {
  readonly label: string;
  readonly host: string;
  readonly port: number;
  readonly pids: readonly number[];
  readonly names: readonly string[];
}

interface Sample {
  readonly perSecond: number;
  readonly cpuMicros: number;
}

const { values } = parseArgs({
  options: {
    services: { type: "string", default: "1000,10000" },
    seconds: { type: "string", default: "2" },
    rounds: { type: "string", default: "5" },
  },
});

await using stack = new AsyncDisposableStack();
const targets = [await consulTarget()];
for (const count of [1, ...values.services.split(",").map(Number)]) targets.push(await kvctlTarget(count));

process.stdout.write("| Type | Server | Queries/s | Ratio to Consul | CPU µs per query |\n|-|-|-:|-:|-:|\n");
for (const [name, type] of Object.entries(TYPES)) {
  const rows = targets.map((target) => ({ target, samples: new Array<Sample>() }));
  // The warm-up queries every name at least once.
  for (const target of targets) await measure(target, type, target.names.length);
  for (let round = 0; round < Number(values.rounds); round++)
    for (const { target, samples } of round % 2 === 0 ? rows : rows.toReversed())
      samples.push(await measure(target, type, 0));
  for (const { target, samples } of rows) {
    const ratios = samples.map(
      ({ perSecond }, n) => perSecond / (rows[0]?.samples[n]?.perSecond ?? Number.NaN),
    );
    const of = (field: keyof Sample): number => median(samples.map((sample) => sample[field]));
    const cells = [
      name,
      target.label,
      of("perSecond").toFixed(0),
      median(ratios).toFixed(1),
      of("cpuMicros").toFixed(1),
    ];
    process.stdout.write(`| ${cells.join(" | ")} |\n`);
  }
}

async function consulTarget(): Promise<Target> {
  const commands = { etcd: "", etcd3: "", consul: "consul" };
  const host = nextHost();
  const [port = 0] = await freePorts(host, 1);
  const { members } = await startConsul(stack, { members: 1, cpus: null, commands }, { host, port });
  for (const ip of IPS) {
    const body = JSON.stringify({ ID: ip, Name: "s0", Address: ip, Port: 80 });
    const response = await fetch(`${members[0]?.url}/v1/agent/service/register`, { method: "PUT", body });
    if (!response.ok) throw new Error(await response.text());
  }
  const pids = members.map((member) => member.process.pid);
  return ready({ label: "Consul, 1 service", host, port, pids, names: ["s0.service.consul"] });
}

async function kvctlTarget(count: number): Promise<Target> {
  const { clientUrl, dir } = stack.use(await startSingle(["--feature-level=3"]));
  const services = Array.from({ length: count }, (_, n) => `s${n}`);
  const lines = services.flatMap((name) =>
    IPS.map((ip) => JSON.stringify({ key: `/${name}/${ip}`, value: `${ip}:80` })),
  );
  const file = join(dir, "services.jsonl");
  await writeFile(file, `${lines.join("\n")}\n`);
  const kvctl = [KVCTL_MAIN, "--endpoints", clientUrl];
  await outputOf(process.execPath, [...kvctl, "--timeout=1m", "import", "/services", "--file", file]);
  const host = nextHost();
  const [port = 0] = await freePorts(host, 1);
  const argv = [...kvctl, "dns", "/services", "--listen", `${host}:${port}`];
  const { pid } = stack.use(new ServerProcess(argv, { command: [process.execPath] }));
  const label = `kvctl, ${count} ${count === 1 ? "service" : "services"}`;
  return ready({ label, host, port, pids: [pid], names: services.map((name) => `${name}.kv.internal`) });
}

async function ready(target: Target): Promise<Target> {
  const resolver = new Resolver();
  resolver.setServers([`${target.host}:${target.port}`]);
  await until(target.label, () => resolver.resolve4(target.names[0] ?? ""), { timeoutMs: 120_000 });
  return target;
}

/** Queries the names in turn. It fails if a response is missing or incomplete. */
async function measure(
  { label, host, port, pids, names }: Target,
  type: number,
  countMin: number,
): Promise<Sample> {
  const queries = names.map((name) => queryOf(name, type));
  await using socket = createSocket("udp4");
  socket.connect(port, host);
  await once(socket, "connect");
  const startCpu = cpuSeconds(pids);
  const startMs = performance.now();
  const durationMs = Number(values.seconds) * 1_000;
  let [sent, received] = [0, 0];
  const send = (): void => socket.send(queries[sent++ % queries.length] ?? "");
  await new Promise<void>((resolve, reject) => {
    setTimeout(() => reject(new Error(`${label} lost a query`)), durationMs + 120_000).unref();
    socket.on("error", reject).on("message", (response) => {
      received++;
      if (response.readUInt16BE(6) !== IPS.length) reject(new Error(`${label} sent an incomplete answer`));
      else if (sent < countMin || performance.now() - startMs < durationMs) send();
      else if (received === sent) resolve();
    });
    for (let n = 0; n < IN_FLIGHT; n++) send();
  });
  return {
    perSecond: (received * 1_000) / (performance.now() - startMs),
    cpuMicros: ((cpuSeconds(pids) - startCpu) * 1e6) / received,
  };
}

function queryOf(name: string, type: number): Buffer {
  const header = Buffer.from("000000000001000000000001", "hex"); // one question and one additional record
  const labels = name.split(".").flatMap((label) => [Buffer.of(label.length), Buffer.from(label)]);
  return Buffer.concat([header, ...labels, Buffer.of(0, 0, type, 0, 1), EDNS]);
}
