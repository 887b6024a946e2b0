// Generates completion scripts from the command and flag tables. Keys are not completed, because that would
// send a request on every key press.

import { bashScript } from "./bash.ts";
import { fishScript } from "./fish.ts";
import { contextsOf } from "./spec.ts";
import type { Completable, Shell } from "./spec.ts";
import { zshScript } from "./zsh.ts";

/** The script generators by shell. Each script has a comment that explains how to load it. */
export const COMPLETION_SCRIPTS: Readonly<Record<Shell, (completable: Completable) => string>> = {
  bash: (completable) => bashScript(contextsOf(completable)),
  zsh: (completable) => zshScript(contextsOf(completable)),
  fish: (completable) => fishScript(contextsOf(completable)),
};
