// Checks linearizability. Clients of two gateways run quorum reads, writes and compare-and-swaps on a few
// keys while etcd members are killed.

import { checkLinearizable } from "@kv/raft/sim";
import type { RegisterOperation } from "@kv/raft/sim";
import { expect, test } from "vitest";
import { startEtcd, TestGateway } from "../../../../testing/harness/gateway.ts";
import { keys } from "../../../../testing/harness/keys.ts";
import { IS_PUBLISHED } from "../../../../testing/harness/member.ts";
import { isInstalled } from "../../../../testing/harness/programs.ts";
import { Relay } from "../../../../testing/harness/relay.ts";

const hasEtcd = isInstalled("etcd", ["--version"]);
const CLIENTS = 6;
const REGISTERS = 3;
const OPERATIONS_PER_KILL = 150;
const DELAY_MS = 30;

/** Records client operations with logical call and return times. */
class History {
  readonly operations: RegisterOperation[] = [];
  #clock = 0;

  async execute(client: number, baseUrl: string, value: number): Promise<void> {
    const key = Math.floor(Math.random() * REGISTERS);
    const [f, arg] = randomOperation(value);
    const call = this.#clock++;
    const out = await outcomeOf(baseUrl, `/register/${key}`, f, arg).catch(() => "unknown" as const);
    const end = out === "unknown" ? null : this.#clock++;
    this.operations.push({ client, key, f, arg, call, return: end, out });
  }
}

type Choice = readonly [f: RegisterOperation["f"], arg: RegisterOperation["arg"]];

/** Picks a random operation. Each value is written once, and a swap expects a recently written value. */
function randomOperation(value: number): Choice {
  const choices: readonly Choice[] = [
    ["read", null],
    ["write", value],
    ["cas", [Math.max(1, value - Math.floor(Math.random() * 2 * CLIENTS)), value]],
  ];
  return choices[Math.floor(Math.random() * choices.length)] ?? ["read", null];
}

async function outcomeOf(
  baseUrl: string,
  path: string,
  f: RegisterOperation["f"],
  arg: RegisterOperation["arg"],
): Promise<RegisterOperation["out"]> {
  if (f === "read") {
    const { status, body } = await keys("GET", baseUrl, `${path}?quorum=true`);
    if (status === 404) return null;
    return status === 200 ? Number(body.node?.value) : "unknown";
  }
  const [expected, value] = Array.isArray(arg) ? arg : [null, arg];
  const query = expected === null ? "" : `?prevValue=${expected}`;
  const { status } = await keys("PUT", baseUrl, path + query, { form: { value: String(value) } });
  if (status === 200 || status === 201) return true;
  return status === 412 || status === 404 ? false : "unknown";
}

test.runIf(hasEtcd)(
  "registers stay linearizable across two gateways while etcd members are killed",
  { timeout: 120_000 },
  async () => {
    await using stack = new AsyncDisposableStack();
    const etcd = await startEtcd(3);
    for (const member of etcd) stack.use(member);
    const endpoints = etcd.map(({ clientUrl }) => clientUrl);
    // One gateway always lags, which must not be visible in its responses.
    const slowRelays = await Promise.all(endpoints.map((url) => Relay.to(url, { delayMs: DELAY_MS })));
    for (const relay of slowRelays) stack.use(relay);
    const gateways = [
      await TestGateway.at(endpoints),
      await TestGateway.at(slowRelays.map(({ url }) => url)),
    ];
    for (const gateway of gateways) await stack.use(gateway).start();

    const history = new History();
    let next = 1;
    for (const member of etcd) {
      await member.crash();
      const end = next + OPERATIONS_PER_KILL;
      const clients = Array.from({ length: CLIENTS }, async (_, client) => {
        const { clientUrl } = gateways[client % gateways.length] ?? { clientUrl: "" };
        while (next < end) await history.execute(client, clientUrl, next++);
      });
      await Promise.all(clients);
      await member.spawn().logged(IS_PUBLISHED);
    }

    expect(checkLinearizable(history.operations)).toStrictEqual({ kind: "linearizable" });
    expect(history.operations.filter((one) => one.return !== null).length).toBeGreaterThan(
      OPERATIONS_PER_KILL,
    );
  },
);
