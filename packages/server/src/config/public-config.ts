// The configuration types as the package exports them. `auto` and levels 2 and 3 are opt-in through type arguments, because
// existing programs may rely on `initialClusterState` and `featureLevel` having only two values each.

import type { ServerConfig as MemberConfig } from "./config.ts";

/** The settings of one member. `ServerConfig<"auto", 2 | 3>` also allows that initial cluster state and those levels. */
export interface ServerConfig<
  State extends "auto" = never,
  Level extends 2 | 3 = never,
> extends MemberConfig {
  readonly initialClusterState: "new" | "existing" | State;
  readonly featureLevel?: 0 | 1 | Level;
}

/** The options of `createServer`. Only `name` and `dataDir` are required. */
export type ServerOptions<State extends "auto" = never, Level extends 2 | 3 = never> = Partial<
  ServerConfig<State, Level>
> &
  Pick<ServerConfig, "name" | "dataDir">;
