// Completion for zsh. If sourced, the script runs compinit when needed. It can also be installed in fpath as
// `_kvctl`, in which case zsh runs the whole file as the function on first use.

import { candidatesFunction } from "./candidates.ts";
import type { CompletionContext } from "./spec.ts";

export function zshScript(places: readonly CompletionContext[]): string {
  return `#compdef kvctl
# Completion of kvctl for zsh: source <(kvctl completion zsh)
${candidatesFunction(places)}

_kvctl() {
  local candidates
  candidates=$(_kvctl_candidates "\${(@)words[2,CURRENT-1]}" "$PREFIX")
  local isFile=$?
  compset -P '-*=' # only what follows is completed
  if ((isFile)); then _files; else compadd -- \${=candidates}; fi
}

if [[ \${funcstack[1]-} = _kvctl ]]; then
  _kvctl "$@"
else
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i }
  compdef _kvctl kvctl
fi
`;
}
