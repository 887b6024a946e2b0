// The paths of the programs that `pnpm build` produces.

import { join } from "node:path";

export const KVD_MAIN: string = join(import.meta.dirname, "../../apps/kvd/dist/main.js");
export const KVCTL_MAIN: string = join(import.meta.dirname, "../../apps/kvctl/dist/main.js");
