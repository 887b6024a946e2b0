// Renders terminal transcripts so that copying one yields only its commands. scripts/e2e/terminal.mjs defines
// their syntax.

import type { MarkdownRenderer } from "vitepress";

interface Line {
  /** The part that is not copied: a prompt, or a whole line of output. */
  readonly shown: string;
  readonly command: string | null;
}

/** Renders a transcript. `renderShell` returns VitePress's code block for a shell script. */
export function renderConsole(
  md: MarkdownRenderer,
  transcript: string,
  renderShell: (script: string) => string,
): string {
  const ignored = (text: string) => `<span class="vp-copy-ignore">${md.utils.escapeHtml(text)}</span>`;
  const blocks = splitByTerminal(transcript).map((lines) =>
    // Output is highlighted as an empty comment, so that its quotes cannot affect the next command.
    renderShell(lines.map(({ command }) => command ?? "#").join("\n"))
      // When it copies a shell block, VitePress would strip a redirection at the start of a line.
      .replace("language-sh", "language-console")
      .replace(/(?<=<code>)[^]*(?=<\/code>)/, (code) => {
        const highlighted = code.split("\n");
        return lines
          .map(({ shown, command }, index) =>
            command === null ? ignored(`${shown}\n`) : `${ignored(shown)}${highlighted[index]}\n`,
          )
          .join("");
      }),
  );
  return `<div class="transcript">${blocks.join("")}</div>`;
}

/** Starts a new block when the prompt changes and after Ctrl+C, because one paste cannot span either. */
function splitByTerminal(transcript: string): Line[][] {
  const blocks: Line[][] = [];
  let terminal: string | undefined;
  let isContinued = false;
  for (const text of transcript.trimEnd().split("\n")) {
    const prompt: string | undefined = (isContinued ? /^(> )?/ : /^([a-z]*2?\$|>) /).exec(text)?.[0];
    if (blocks.length === 0 || (prompt?.endsWith("$ ") && prompt !== terminal)) {
      blocks.push([]);
      terminal = prompt;
    }
    const command = text.slice(prompt?.length);
    const isCopied = prompt !== undefined && command !== "^C";
    blocks.at(-1)?.push(isCopied ? { shown: prompt, command } : { shown: text, command: null });
    isContinued = prompt !== undefined && text.endsWith("\\");
    if (command === "^C") terminal = undefined;
  }
  return blocks;
}
