// A randomized test of a state machine: concurrent commands on a `TestCluster` under random faults.

import { RaftError } from "../errors.ts";
import { CommandError, type AnyMachine } from "../replica/index.ts";
import { RandomStream } from "../sim/random-stream.ts";
import { checkContract } from "./check-contract.ts";
import { checkCrashes } from "./check-crashes.ts";
import { TestCluster, type TestClusterOptions } from "./test-cluster.ts";

const ROUND_MAX_MS = 1_500;
const COMMANDS_PER_ROUND = 5;

/** Options for `checkMachine`. */
export interface CheckMachineOptions<Command, Machine> extends TestClusterOptions<Machine> {
  /** Generates a command. `random(n)` returns a seeded integer in [0, n). */
  readonly command: (random: (n: number) => number) => Command;
  /** The number of rounds. Each has one fault and five concurrent commands. Default 20. */
  readonly rounds?: number;
}

/**
 * Runs random commands under crashes, partitions and message loss. Each command is retried under its `requestId`
 * until it has an outcome, so all of them are applied exactly once. Resolves with one of the converged state
 * machines, so that you can check your own invariants.
 *
 * Rejects if members disagree on a result or on the final state, which means that `apply` is not deterministic
 * or that `snapshot` and `restore` lose state. Also rejects if a snapshot includes later commands or never
 * changes, or if `apply` is asynchronous, crashes or rejects every command. A `PersistentMachine` is also
 * crashed at every step of its transactions and of a restore. The same seed reproduces the run.
 */
export async function checkMachine<Command, Machine extends AnyMachine<Command, unknown>>(
  options: CheckMachineOptions<Command, Machine>,
): Promise<Machine> {
  const { seed = 1, rounds = 20 } = options;
  const cluster = new TestCluster<Command, unknown, Machine>(options);
  const stream = new RandomStream(seed, "check");
  const random = (n: number): number => stream.below(n);
  const anyMember = (): string => cluster.ids[random(cluster.ids.length)]!;
  const down = new Set<string>();
  const unsettled = new Map<string, Command>();
  const commands: Command[] = [];
  const errors: unknown[] = [];
  const attempts: Promise<void>[] = [];

  // Records an unexpected error instead of rejecting, because the caller awaits the attempt only later.
  const attempt = async (id: string, requestId: string, command: Command): Promise<void> => {
    try {
      await cluster.propose(id, command, { requestId });
    } catch (error) {
      if (error instanceof RaftError && error.code !== "E_CONFIG") return;
      if (!(error instanceof CommandError)) errors.push(error);
    }
    unsettled.delete(requestId);
  };

  for (let round = 0; round < rounds && errors.length === 0; round++) {
    injectFault(cluster, random, down);
    for (let i = 0; i < COMMANDS_PER_ROUND; i++) {
      const [id, requestId, command] = [anyMember(), `${round}/${i}`, options.command(random)];
      commands.push(command);
      unsettled.set(requestId, command);
      if (!down.has(id)) attempts.push(attempt(id, requestId, command));
    }
    await cluster.run(random(ROUND_MAX_MS));
  }
  cluster.heal();
  await Promise.all(attempts);
  while (unsettled.size > 0 && errors.length === 0) {
    await Promise.all(
      Array.from(unsettled, ([requestId, command]) => attempt(anyMember(), requestId, command)),
    );
  }
  if (errors.length > 0) throw errors[0];
  await cluster.converge();
  await checkContract(options, commands);
  await checkCrashes(options, commands);
  return cluster.machine("1");
}

function injectFault<Command>(
  cluster: TestCluster<Command, unknown, AnyMachine<Command, unknown>>,
  random: (n: number) => number,
  down: Set<string>,
): void {
  const id = (random(2) === 0 ? cluster.leader : null) ?? cluster.ids[random(cluster.ids.length)]!;
  switch (random(6)) {
    case 0:
      cluster.crash(id);
      down.add(id);
      return;
    case 1:
      cluster.restart(id);
      down.delete(id);
      return;
    case 2:
      cluster.partition([id]);
      return;
    case 3:
      cluster.degrade({ drop: 0.1, duplicate: 0.2, late: 0.1 });
      return;
    default:
      cluster.heal();
      down.clear();
  }
}
