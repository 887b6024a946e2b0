// PUT /config/local/log: changes the log level at runtime.

import type { Logger } from "@kv/http";
import { HttpBodyError, type HttpHandler, type HttpRequest, type HttpResponse } from "@kv/rafthttp/http";
import { EtcdError } from "@kv/store";
import { z } from "zod";
import { fromBodyError } from "../../errors/rejection.ts";
import { audit } from "../../auth/access/audit-record.ts";
import type { Authorizer } from "../../auth/authorizer.ts";
import { NotRootError, requireRoot } from "../call/require-root.ts";
import { internalError, messageResponse, methodNotAllowed, noRootResponse } from "../encoding/responses.ts";
import type { AdminHooks } from "./admin-hooks.ts";

const BODY_SIZE_MAX_BYTES = 65_536;

const NO_CONTENT: HttpResponse = { status: 204, headers: [], body: null };

/** An object with a case-insensitive string field `level`. A null or missing field is treated as empty. */
const schema = z
  .record(z.string(), z.unknown())
  .nullable()
  .transform((object) => Object.entries(object ?? {}).findLast(([name]) => name.toLowerCase() === "level"))
  .transform((member) => member?.[1] ?? "")
  .pipe(z.string());

/** Serves `/config/local/log`. Unlike etcd 2.3.8, it requires root if auth is enabled. */
export function logLevelHandler(
  view: Pick<AdminHooks, "setLogLevel">,
  deps: { readonly logger: Logger; readonly authorizer: Pick<Authorizer, "isRoot"> },
): HttpHandler {
  return async (request) => {
    if (request.method !== "PUT") return methodNotAllowed("PUT");
    let word: string | null;
    try {
      await requireRoot(deps.authorizer, request);
      word = await readLevel(request);
      await requireRoot(deps.authorizer, request);
    } catch (error) {
      if (error instanceof NotRootError) return noRootResponse();
      if (error instanceof EtcdError) return internalError(); // the password check queue is full
      throw error;
    }
    if (word === null) return messageResponse(400, "Invalid json body");
    const level = view.setLogLevel(word);
    if (level === null) return messageResponse(400, `Invalid log level ${word}`);
    audit(request, { details: { level } });
    deps.logger.notice(`globalLogLevel set to "${level}"`);
    return NO_CONTENT;
  };
}

/** Returns the requested level, or null if the body is invalid. */
async function readLevel(request: HttpRequest): Promise<string | null> {
  try {
    const body = await request.body(BODY_SIZE_MAX_BYTES);
    return schema.safeParse(JSON.parse(Buffer.from(body).toString("utf8"))).data ?? null;
  } catch (error) {
    const isTooLarge = error instanceof HttpBodyError && error.code === "too_large";
    if (isTooLarge || error instanceof SyntaxError) return null;
    throw fromBodyError(error); // the member is overloaded, or the client has disconnected
  }
}
