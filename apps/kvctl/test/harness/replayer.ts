// conformance/cli-replay.mjs, which starts servers and replays recorded command lines.

import net from "node:net";
import { vi } from "vitest";
import { freePort } from "../../../scripts/free-port.mjs";

export interface Case {
  readonly name: string;
  readonly class?: string;
  readonly argv: readonly string[];
  readonly cluster?: object;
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

/** What it exports, as far as it is used here. */
interface Replayer {
  loadCases(files: readonly string[]): Case[];
  runCase(recorded: Case, options: ReplayOptions): Promise<{ status: string; reasons: readonly string[] }>;
  startCluster(
    program: string,
    spec: object,
    directory: string,
    args: readonly string[],
  ): Promise<{ members: Member[] }>;
  stopCluster(members: readonly Member[]): Promise<void>;
}

// It makes servers only to ask the kernel for a port, and may get one twice. Being a copy it is not edited, so its servers are.
vi.spyOn(net, "createServer").mockImplementation(() => {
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
});

export const replayer: Replayer = await import(
  new URL("../../../conformance/cli-replay.mjs", import.meta.url).href
);
