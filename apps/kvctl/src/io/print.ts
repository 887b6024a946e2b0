// Formats and prints all of kvctl's output.

import { styleText } from "node:util";
import { textToBytes } from "@kv/shared/byte-strings";
import type { KeyResult, Node, SentRequest } from "@kv/client";
import { escapeControls, unicodeEscape } from "./escape.ts";

export type OutputFormat = "simple" | "extended" | "json";

/** An output stream. Its properties are functions so that they are probed only when needed. */
export interface TextSink {
  readonly write: (text: string) => void;
  /** Writes bytes that need not be UTF-8. Default: they are decoded and passed to `write`. */
  readonly writeBytes?: (bytes: Uint8Array) => void;
  /** Makes later writes non-blocking, so that a stalled reader does not stall the program. */
  readonly neverBlock?: () => void;
  /** Keeps the program running if the reader closes the stream. */
  readonly outliveReader?: () => void;
  /** Whether the stream is a terminal. Default: false. */
  readonly isTerminal?: () => boolean;
  /** Whether the stream supports colors. Default: false. */
  readonly hasColors?: () => boolean;
  /** Whether the stream supports cursor movement. Default: false. */
  readonly isScreen?: () => boolean;
}

const CONTROL = /[^\P{Cc}\n\t]/u;

// ECMA-48 control sequences.
const CURSOR_HOME = "\u001b[H";
const CLEAR_SCREEN = "\u001b[2J";
const CLEAR_LINE = "\u001b[K";
const CLEAR_BELOW = "\u001b[J";

export class Printer {
  readonly #stdout: TextSink;
  readonly #stderr: TextSink;
  #hasScreen = false;
  #isClean = false;

  constructor(streams: { readonly stdout: TextSink; readonly stderr: TextSink }) {
    this.#stdout = streams.stdout;
    this.#stderr = streams.stderr;
  }

  /** Escapes `text` and colors it if stdout supports colors. Pass the result to `text` or `screen`. */
  colorize(text: string, color: "red" | "green"): string {
    const shown = visible(text, this.#stdout);
    return this.#stdout.hasColors?.() === true ? styleText(color, shown, { validateStream: false }) : shown;
  }

  /** Redraws the screen with `lines`, or appends them if stdout does not support cursor movement. */
  screen(lines: readonly string[]): void {
    if (!this.isScreen) {
      for (const text of lines) this.text(`${text}\n`);
      return;
    }
    // Overwrite line by line instead of clearing first, to avoid flicker.
    const start = this.#hasScreen ? CURSOR_HOME : CLEAR_SCREEN + CURSOR_HOME;
    this.#hasScreen = true;
    this.text(start + lines.map((text) => `${text}${CLEAR_LINE}\n`).join("") + CLEAR_BELOW);
  }

  /** Whether `screen` redraws. */
  get isScreen(): boolean {
    return this.#stdout.isScreen?.() === true;
  }

  get isStderrTerminal(): boolean {
    return this.#stderr.isTerminal?.() === true;
  }

  /** Makes output non-blocking, for commands that must handle SIGINT while their reader is stalled. */
  neverBlock(): void {
    this.#stdout.neverBlock?.();
    this.#stderr.neverBlock?.();
  }

  /**
   * Keeps the command running if stdout closes, as with `| head`. Used by commands that print before they
   * act, or whose exit code is the result.
   */
  outliveReader(): void {
    this.#stdout.outliveReader?.();
  }

  /** Prints a line. Lone surrogates become the bytes that they stand for. */
  line(text: string): void {
    if (text.isWellFormed()) this.#stdout.write(`${visible(text, this.#stdout)}\n`);
    else this.bytes(textToBytes(`${text}\n`));
  }

  /** Prints a value as one line of JSON. */
  json(value: unknown): void {
    // JSON.stringify leaves DEL and the C1 controls, which a terminal may interpret.
    this.line(JSON.stringify(value).replaceAll(/\p{Cc}/gu, unicodeEscape));
  }

  /** Writes text to stdout without escaping. */
  text(text: string): void {
    this.#stdout.write(text);
  }

  /** Writes exact bytes to stdout. A terminal gets them as text, with control characters escaped. */
  bytes(bytes: Uint8Array): void {
    const { writeBytes, isTerminal } = this.#stdout;
    if (writeBytes !== undefined && isTerminal?.() !== true) writeBytes(bytes);
    else this.text(visible(Buffer.from(bytes).toString(), this.#stdout));
  }

  /** Keeps prompts off stdout, for commands whose output is saved and parsed later. */
  keepPromptsOffStdout(): void {
    this.#isClean = true;
  }

  /**
   * Prints a prompt. Like etcdctl, it uses stdout, unless `keepPromptsOffStdout` was called or the user is typing at a
   * terminal (`isTyped`) with stdout redirected.
   */
  question(text: string, { isTyped }: { readonly isTyped: boolean }): void {
    const isApart = this.#isClean || (isTyped && this.#stdout.isTerminal?.() !== true);
    (isApart ? this.#stderr : this.#stdout).write(text);
  }

  /** Prints a line on stderr, which keeps progress, summaries and problems out of the data on stdout. */
  note(text: string): void {
    this.noteLines(`${text}\n`);
  }

  warn(text: string): void {
    this.note(`Warning:  ${text}`);
  }

  /** Prints a line on stderr only if that is a terminal, so that scripts see etcdctl's output. */
  hint(text: string): void {
    if (this.isStderrTerminal) this.note(text);
  }

  /** Prints newline-terminated text on stderr. */
  noteLines(text: string): void {
    this.#stderr.write(visible(text, this.#stderr));
  }

  /** Writes text to stderr without escaping. */
  noteText(text: string): void {
    this.#stderr.write(text);
  }

  result(result: KeyResult, format: OutputFormat): void {
    this.line(formatResult(result, format));
  }

  /** Prints a request as a curl command on stderr. */
  request(request: SentRequest): void {
    this.note(`cURL Command: ${formatCurl(request)}`);
  }
}

/** Escapes control characters on a terminal, because keys and values are untrusted. */
function visible(text: string, { isTerminal }: TextSink): string {
  // Test the text first: it rarely matches, and probing the terminal is slower.
  return CONTROL.test(text) && isTerminal?.() === true ? escapeControls(text, "\n\t") : text;
}

/** Formats a result, without the final newline. */
export function formatResult(result: KeyResult, format: OutputFormat): string {
  return { simple: formatSimple, extended: formatExtended, json: formatJson }[format](result);
}

/** Formats a request as a curl command, without credentials. */
export function formatCurl({ method, endpoint, path, body }: SentRequest): string {
  const data = body === null ? "" : ` -d ${JSON.stringify(body)}`;
  return `curl -X ${method} ${endpoint}${path}${data}`;
}

function formatSimple({ action, node, prevNode }: KeyResult): string {
  if (action === "delete" && prevNode !== null) return `PrevNode.Value: ${prevNode.value ?? ""}`;
  return node.value ?? "";
}

function formatExtended({ action, node, prevNode, etcdIndex }: KeyResult): string {
  return [
    `Key: ${node.key}`,
    `Created-Index: ${node.createdIndex}`,
    `Modified-Index: ${node.modifiedIndex}`,
    ...(prevNode === null ? [] : [`PrevNode.Value: ${prevNode.value ?? ""}`]),
    `TTL: ${node.ttl ?? 0}`,
    `Index: ${etcdIndex}`,
    ...(action === "delete" ? [] : ["", node.value ?? ""]),
  ].join("\n");
}

function formatJson({ action, node, prevNode }: KeyResult): string {
  // The server withholds a value that the user may not read, or a large one from a repeated write.
  const withheld = prevNode?.dir === false && prevNode.value === null ? { value: null } : {};
  const event = {
    action,
    node: jsonNode(node),
    prevNode: prevNode && { ...jsonNode(prevNode), ...withheld },
  };
  // Match etcdctl's JSON encoder, which makes the output safe to embed in HTML and JavaScript.
  return JSON.stringify(event).replaceAll(/[<>&\u2028\u2029]/g, unicodeEscape);
}

/** JSON.stringify omits the fields that are undefined. */
function jsonNode(node: Node): object {
  return {
    key: node.key,
    dir: node.dir ? true : undefined,
    value: node.value ?? "",
    nodes: node.nodes?.map(jsonNode) ?? null,
    createdIndex: node.createdIndex,
    modifiedIndex: node.modifiedIndex,
    expiration: node.expiration ?? undefined,
    ttl: node.ttl ?? undefined,
  };
}
