// Applies ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY and ETCDCTL_USER.
//
// A shell may have set them for another cluster. kvctl 1.3 ignored them, and a command that worked then must still
// work. So if the server can be used only without the variables, kvctl omits them and warns.

import { Readable } from "node:stream";
import type { Client, Transport } from "@kv/client";
import { argumentError, KvctlError } from "../errors/kvctl-error.ts";
import { endpointsOf, hasTlsFiles } from "../flags/global-flags.ts";
import type { GlobalOptions, Identity } from "../flags/global-flags.ts";
import type { Printer } from "../io/print.ts";
import { isTerminal } from "../io/terminal.ts";
import type { HttpTransport } from "./http-transport.ts";

/** Opens a client that sends no credentials. */
type Connect = (globals: GlobalOptions) => Promise<{ readonly client: Client } & AsyncDisposable>;

const STDIN = 0;
const UNAUTHORIZED = 401;

/** Returns `own` with the variables that it does not override, unless they do not fit the server. */
export async function applyEtcdctl3Variables(
  own: GlobalOptions,
  variables: Identity,
  { connect, printer }: { readonly connect: Connect; readonly printer: Printer },
): Promise<GlobalOptions> {
  const merged: GlobalOptions = {
    ...own,
    caFile: own.caFile ?? variables.caFile,
    certFile: own.certFile ?? variables.certFile,
    keyFile: own.keyFile ?? variables.keyFile,
    username: own.username ?? variables.username,
    impliesHttps: hasTlsFiles(variables) ? "always" : own.impliesHttps,
  };
  const responds = (globals: GlobalOptions): Promise<unknown> => query(connect, globals, "/version");
  if (connectionOf(merged) !== connectionOf(own) && !(await responds(merged)) && (await responds(own))) {
    printer.warn(
      "ETCDCTL_CACERT, ETCDCTL_CERT, ETCDCTL_KEY and ETCDCTL_USER are ignored, because the server responds only without them",
    );
    return own;
  }
  if (merged.username === own.username) return merged;
  // etcdctl's certificate may name a more privileged user, whom a request must not fall back to.
  const isUserOptional = variables.certFile === null;
  if (merged.username?.includes(":") === false && (own.password ?? own.passwordFile) === null) {
    const status = await query(connect, merged, "/v2/auth/enable");
    if (Reflect.get(Object(status), "enabled") === false) return { ...merged, username: null };
    // The first line of a pipe belongs to the command.
    if (!isTerminal(STDIN)) {
      if (!isUserOptional) throw argumentError("ETCDCTL_USER has no password; set ETCDCTL_PASSWORD");
      printer.warn("ETCDCTL_USER is ignored, because it has no password; set ETCDCTL_PASSWORD");
      return { ...merged, username: null };
    }
  }
  return { ...merged, isUserOptional };
}

/** Returns a transport that repeats a denied request without its credentials. A denied request has no effect. */
export function withOptionalUser(transport: HttpTransport, printer: Printer): Transport {
  let hasWarned = false;
  return {
    reportsSending: transport.reportsSending,
    close: () => transport.close(),
    send: async (request) => {
      const response = await transport.send(request);
      const { authorization, ...headers } = request.headers;
      if (response.status !== UNAUTHORIZED || authorization === undefined) return response;
      const denial: Uint8Array[] = [];
      for await (const chunk of response.body) denial.push(chunk);
      const second = await transport.send({ ...request, headers });
      if (second.status === UNAUTHORIZED) {
        for await (const _ of second.body);
        return { ...response, body: Readable.from(denial) };
      }
      if (!hasWarned) printer.warn("ETCDCTL_USER was denied, so kvctl has repeated the request without it");
      hasWarned = true;
      return second;
    },
  };
}

function connectionOf(globals: GlobalOptions): string {
  return JSON.stringify([endpointsOf(globals), globals.caFile, globals.certFile, globals.keyFile]);
}

/** Returns the first response of any endpoint, or undefined. The command itself then reports what is wrong. */
async function query(connect: Connect, globals: GlobalOptions, path: string): Promise<unknown> {
  try {
    await using session = await connect(globals);
    const { client } = session;
    return await Promise.any(client.endpoints.map((endpoint) => client.request("GET", path, { endpoint })));
  } catch (error) {
    if (error instanceof AggregateError || error instanceof KvctlError) return undefined;
    throw error;
  }
}
