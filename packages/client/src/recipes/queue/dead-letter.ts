// Dead letters: the jobs that have used up their attempts or do not match the schema. The stored value is a line of
// JSON with the reason, followed by the job's text.

import { parseJson } from "@kv/shared/parse-json";
import * as z from "zod/mini";
import type { Client } from "../../client.ts";
import { ClientError, EtcdErrorCode, isCode } from "../../errors.ts";
import { REQUEST_OPTIONS, checkWriteOptions } from "../../ignored-options.ts";
import type { Txn } from "../../kv/txn.ts";
import { isError } from "../../runtime/is-error.ts";
import type { RequestOptions } from "../../transport/api-request.ts";
import { decoder, integer } from "../../wire/decoder.ts";
import type { Node } from "../../wire/schemas.ts";
import { UNDELIVERED } from "./queue-layout.ts";

/** A job that the queue no longer delivers. It stays until it is requeued or removed. */
export interface DeadLetter {
  /** The job as it was stored: JSON if the queue has a schema. It may not match the schema. */
  readonly text: string;
  /** The message of the last error, cut to 500 characters. */
  readonly error: string;
  /** How many attempts the job has used. */
  readonly attempts: number;
  /** Appends the job to the queue with all its attempts. Returns false if the letter was already gone. */
  requeue(options?: RequestOptions): Promise<boolean>;
  /** Deletes the job. Returns false if the letter was already gone. */
  remove(options?: RequestOptions): Promise<boolean>;
}

const ERROR_MAX_UNITS = 500;
/** Letters are read in pages, because the server closes a listing that waits for a slow caller. */
const PAGE_KEYS = 64;

const headerDecoder = decoder(() => z.object({ error: z.string(), attempts: integer() }));

/** Returns the stored value of a dead letter. */
export function encodeDeadLetter(text: string, cause: unknown, attempts: number): string {
  const error = (isError(cause) ? cause.message : String(cause)).slice(0, ERROR_MAX_UNITS);
  return `${JSON.stringify({ error, attempts })}\n${text}`;
}

/** See {@link Queue.deadLetters}. */
export async function* listDeadLetters(
  client: Client,
  directory: string,
  { signal, timeoutMs }: RequestOptions,
): AsyncGenerator<DeadLetter, void, void> {
  let after: string | undefined;
  let startIndex: number | undefined;
  for (let more = true; more;) {
    const options = { after, limit: PAGE_KEYS, hidden: false, stale: false, signal, timeoutMs };
    const page = client.keys.list(`${directory}/${UNDELIVERED}/`, options);
    const nodes: Node[] = [];
    try {
      for await (const node of page) nodes.push(node);
    } catch (error) {
      if (!isCode(error, EtcdErrorCode.KeyNotFound)) throw error;
    }
    startIndex ??= page.index;
    // A requeued job can fail again during the iteration, which would then never end.
    for (const node of nodes) if (node.createdIndex <= startIndex) yield letterOf(client, directory, node);
    after = nodes.at(-1)?.key;
    more = page.more;
  }
}

function letterOf(client: Client, directory: string, node: Node): DeadLetter {
  const { key, modifiedIndex } = node;
  const stored = node.value ?? "";
  const headerEnd = stored.indexOf("\n");
  const header = headerDecoder().safeParse(parseJson(stored.slice(0, headerEnd))).data;
  if (header === undefined) throw new ClientError("E_INVALID_VALUE", "the key is not a dead letter", { key });
  const text = stored.slice(headerEnd + 1);
  const removeWith = async (call: string, txn: Txn, options: RequestOptions = {}): Promise<boolean> => {
    checkWriteOptions(call, options, REQUEST_OPTIONS);
    return (await txn.check({ key, modifiedIndex }).delete(key).commit(options)).ok;
  };
  return {
    text,
    ...header,
    requeue: (options) =>
      removeWith("DeadLetter.requeue", client.txn().append(`${directory}/items/`, text), options),
    remove: (options) => removeWith("DeadLetter.remove", client.txn(), options),
  };
}
