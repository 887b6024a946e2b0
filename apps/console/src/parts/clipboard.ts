import { notify, notifyProblem } from "./notice.ts";

/** Copies text. Falls back to execCommand, because the Clipboard API requires a secure context. */
export async function copy(text: string): Promise<void> {
  try {
    if (navigator.clipboard !== undefined) await navigator.clipboard.writeText(text);
    else copyBySelection(text);
    notify("Copied.");
  } catch {
    notifyProblem("The browser denied access to the clipboard.");
  }
}

function copyBySelection(text: string): void {
  const field = document.createElement("textarea");
  field.value = text;
  // An open modal dialog makes everything outside it unselectable.
  (document.querySelector("dialog[open]") ?? document.body).append(field);
  field.select();
  const isCopied = document.execCommand("copy");
  field.remove();
  if (!isCopied) throw new Error("copy command failed");
}
