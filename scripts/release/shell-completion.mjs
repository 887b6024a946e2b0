// Completion of a program that has flags only, for bash, zsh and fish.

/** The scripts by shell. `flags` have a name, a value (null: they stand alone) and a line of help. */
export function completionsOf(program, flags) {
  const words = flags.map(({ name }) => `--${name}`).join(" ");
  const zsh = flags.map(({ name, value, help }) => {
    const line = `--${name}${value === null ? "" : "="}[${help.replaceAll(/[[\]:\\]/g, "\\$&")}]`;
    return `  ${quote(value === null ? line : `${line}:value:_files`)}`;
  });
  const fish = flags.map(
    ({ name, value, help }) =>
      `complete -c ${program} -l ${name}${value === null ? "" : " -r"} -d ${quote(help)}`,
  );
  return {
    bash: `complete -o default -W ${quote(words)} ${program}\n`,
    zsh: `#compdef ${program}\n_arguments \\\n${zsh.join(" \\\n")}\n`,
    fish: `${fish.join("\n")}\n`,
  };
}

function quote(words) {
  return `'${words.replaceAll("'", "'\\''")}'`;
}
