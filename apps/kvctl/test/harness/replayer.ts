// Typed access to conformance/cli-replay.mjs, which starts servers and replays recorded commands.

import net from "node:net";
import { freePort } from "../../../../testing/support/free-port.mjs";

export interface Case {
  readonly name: string;
  readonly class?: string;
  readonly argv: readonly string[];
  readonly cluster?: object;
}

export interface CaseResult {
  readonly status: string;
  readonly reasons: readonly string[];
  /** Absent if the case's setup failed. */
  readonly actual?: { readonly code: number | null; readonly out: string; readonly err: string };
  /** The values of the placeholders. */
  readonly vars: Readonly<Record<string, string | number>>;
}

export interface ReplayOptions {
  readonly ctl: string;
  readonly ctlArgs: readonly string[];
  readonly endpoint: string;
  readonly server: string;
  readonly serverArgs: readonly string[];
  readonly slow: number;
}

export interface Member {
  readonly client: string;
  readonly dir: string;
}

/** The exports that these tests use. */
interface Replayer {
  loadCases(files: readonly string[]): Case[];
  runCase(recorded: Case, options: ReplayOptions): Promise<CaseResult>;
  startCluster(
    program: string,
    spec: object,
    directory: string,
    args: readonly string[],
  ): Promise<{ members: Member[] }>;
  stopCluster(members: readonly Member[]): Promise<void>;
}

// The replayer opens servers only to find free ports, and may get the same port twice. It is a verbatim copy,
// so patch createServer instead of editing it.
net.createServer = () => {
  const server = new net.Server();
  const listen = server.listen.bind(server);
  return Object.assign(server, {
    listen(_anyPort: 0, host: string, onListening: () => void): void {
      freePort().then(
        (port) => listen(port, host, onListening),
        (error: unknown) => server.emit("error", error),
      );
    },
  });
};

export const replayer: Replayer = await import(
  new URL("../../../../conformance/cli-replay.mjs", import.meta.url).href
);
