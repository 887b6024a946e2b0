// The configuration types as the package exports them. `auto` is opt-in through a type argument, because existing
// programs may rely on `initialClusterState` having only two values.

import type { ServerConfig as MemberConfig } from "./config.ts";

/** The settings of one member. Use `ServerConfig<"auto">` to allow that initial cluster state too. */
export interface ServerConfig<State extends "auto" = never> extends MemberConfig {
  readonly initialClusterState: "new" | "existing" | State;
}

/** The options of `createServer`. Only `name` and `dataDir` are required. */
export type ServerOptions<State extends "auto" = never> = Partial<ServerConfig<State>> &
  Pick<ServerConfig, "name" | "dataDir">;
