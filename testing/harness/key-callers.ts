// Runs the same key operations through different clients and normalizes the results for comparison.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request as requestHttp } from "node:http";
import type { IncomingMessage } from "node:http";
import { request as requestHttps } from "node:https";
import process from "node:process";
import { text } from "node:stream/consumers";
import { Client, EtcdError } from "@kv/client";
import type { CertificateFiles } from "./certificates.ts";
import { KVCTL_MAIN } from "./built-programs.ts";

/** A key operation. */
export type KeyCall =
  | { readonly kind: "get"; readonly key: string }
  | { readonly kind: "list"; readonly key: string; readonly recursive: boolean }
  | {
      readonly kind: "set";
      readonly key: string;
      readonly value: string;
      readonly prevValue?: string;
      readonly prevIndex?: number;
    }
  | { readonly kind: "post"; readonly key: string; readonly value: string }
  | { readonly kind: "refresh"; readonly key: string; readonly ttl: number }
  /** A recursive delete. */
  | { readonly kind: "delete"; readonly key: string }
  | { readonly kind: "watch"; readonly key: string; readonly after: number; readonly count: number };

/** The endpoint and credentials for a call. The certificates are used only with https. */
export interface Caller {
  readonly url: string;
  readonly user: { readonly name: string; readonly password: string } | null;
  readonly ca: string;
  readonly own: CertificateFiles;
}

/** A value, a sorted list of keys, the values of watch events, "done", or `error N`. */
export type CallResult = string | readonly string[];

/** Allows all members to restart on a busy machine. */
const TIMEOUT_MS = 60_000;
/** Linux limits a command-line argument to 128 KiB. */
const ARG_LENGTH_MAX = 100_000;

interface ApiNode {
  readonly key: string;
  readonly value?: string;
  readonly nodes?: readonly ApiNode[] | null;
}

/** Sends the call as curl does, without keep-alive and with `Expect: 100-continue`. */
export async function callPlain(caller: Caller, call: KeyCall): Promise<CallResult> {
  const { method, query, form } = plainRequest(call);
  const path = call.key.split("/").map(encodeURIComponent).join("/");
  const url = `${caller.url}/v2/keys${path}?${new URLSearchParams(query).toString()}`;
  const headers: Record<string, string> = {};
  if (caller.user !== null) {
    const { name, password } = caller.user;
    headers["authorization"] = `Basic ${Buffer.from(`${name}:${password}`).toString("base64")}`;
  }
  const body = form === null ? "" : new URLSearchParams(form).toString();
  if (form !== null) {
    headers["content-type"] = "application/x-www-form-urlencoded";
    headers["content-length"] = String(body.length);
    headers["expect"] = "100-continue";
  }
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const options = { method, headers, agent: false, signal };
  const sent = url.startsWith("https:")
    ? requestHttps(url, { ...options, ...pemOf(caller) })
    : requestHttp(url, options);
  const pending = once(sent, "response") as Promise<[IncomingMessage]>;
  if (form === null) sent.end();
  else sent.flushHeaders();
  sent.once("continue", () => sent.end(body));
  const [response] = await pending;
  if (call.kind === "watch" && response.statusCode === 200) {
    const values: string[] = [];
    let rest = "";
    for await (const chunk of response.setEncoding("utf8")) {
      const lines = (rest + String(chunk)).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines)
        if (line !== "") values.push((JSON.parse(line) as { node: ApiNode }).node.value ?? "");
      if (values.length >= call.count) break;
    }
    sent.destroy();
    return values;
  }
  const result = await text(response);
  sent.destroy();
  let json: { readonly errorCode?: number; readonly node?: ApiNode };
  try {
    json = JSON.parse(result) as typeof json;
  } catch {
    return `status ${response.statusCode}: ${result.slice(0, 200)}`;
  }
  if (json.errorCode !== undefined) return `error ${json.errorCode}`;
  if (json.node === undefined) return `status ${response.statusCode}: ${result.slice(0, 200)}`;
  return resultOf(call, json.node);
}

function plainRequest(call: KeyCall): {
  readonly method: string;
  readonly query: Record<string, string>;
  readonly form: Record<string, string> | null;
} {
  switch (call.kind) {
    case "get":
      return { method: "GET", query: {}, form: null };
    case "list":
      return { method: "GET", query: call.recursive ? { recursive: "true" } : {}, form: null };
    case "set": {
      const { value, prevValue, prevIndex } = call;
      const form = {
        value,
        ...(prevValue === undefined ? {} : { prevValue }),
        ...(prevIndex === undefined ? {} : { prevIndex: String(prevIndex) }),
      };
      return { method: "PUT", query: {}, form };
    }
    case "post":
      return { method: "POST", query: {}, form: { value: call.value } };
    case "refresh":
      return {
        method: "PUT",
        query: {},
        form: { refresh: "true", prevExist: "true", ttl: String(call.ttl) },
      };
    case "delete":
      return { method: "DELETE", query: { recursive: "true" }, form: null };
    case "watch":
  }
  const query = { wait: "true", waitIndex: String(call.after + 1) };
  return { method: "GET", query: call.count > 1 ? { ...query, stream: "true" } : query, form: null };
}

/** Sends the call through `@kv/client`. */
export async function callClient(caller: Caller, call: KeyCall): Promise<CallResult> {
  const { url, user } = caller;
  const client = new Client({
    endpoints: [url],
    timeoutMs: TIMEOUT_MS,
    ...(url.startsWith("https:") ? { tls: pemOf(caller) } : {}),
    ...(user === null ? {} : { credentials: { username: user.name, password: user.password } }),
  });
  try {
    if (call.kind === "watch") {
      const values: string[] = [];
      const signal = AbortSignal.timeout(TIMEOUT_MS);
      for await (const event of client.watch(call.key, { from: call.after + 1, signal })) {
        values.push(event.type === "event" ? (event.node.value ?? "") : "gap");
        if (values.length >= call.count) break;
      }
      return values;
    }
    const { node } = await send(client, call);
    return resultOf(call, node as ApiNode);
  } catch (error) {
    if (error instanceof EtcdError && error.errorCode !== null) return `error ${error.errorCode}`;
    return String(error);
  } finally {
    await client.close();
  }
}

function send(
  { keys }: Client,
  call: Exclude<KeyCall, { kind: "watch" }>,
): ReturnType<Client["keys"]["get"]> {
  switch (call.kind) {
    case "get":
      return keys.get(call.key);
    case "list":
      return keys.get(call.key, { recursive: call.recursive });
    case "set": {
      const { kind: _, key, value, ...options } = call;
      return keys.set(key, value, options);
    }
    case "post":
      return keys.createInOrder(call.key, call.value);
    case "refresh":
      return keys.refresh(call.key, call.ttl);
    case "delete":
  }
  return keys.delete(call.key, { recursive: true });
}

function resultOf(call: KeyCall, node: ApiNode): CallResult {
  if (call.kind === "get") return node.value ?? "a directory";
  return call.kind === "list" ? keysBelow(node).toSorted() : "done";
}

function keysBelow(node: ApiNode): readonly string[] {
  return (node.nodes ?? []).flatMap((child) => [child.key, ...keysBelow(child)]);
}

/** Sends the call through kvctl. */
export function callKvctl(caller: Caller, call: KeyCall): Promise<CallResult> {
  return callCommand([process.execPath, KVCTL_MAIN], caller, call);
}

/** Sends the call through the installed etcdctl. */
export function callEtcdctl(caller: Caller, call: KeyCall): Promise<CallResult> {
  return callCommand(["etcdctl"], caller, call);
}

async function callCommand(
  [program = "", ...args]: readonly string[],
  caller: Caller,
  call: KeyCall,
): Promise<CallResult> {
  const { url, user, ca, own } = caller;
  const timeout = `${TIMEOUT_MS / 1_000}s`;
  args.push("--endpoints", url, "--no-sync", "--timeout", timeout, "--total-timeout", timeout);
  if (url.startsWith("https:")) args.push("--ca-file", ca, "--cert-file", own.cert, "--key-file", own.key);
  if (user !== null) args.push("--username", `${user.name}:${user.password}`);
  const [rest, input] = commandArgs(call);
  const { promise, resolve } = Promise.withResolvers<CallResult>();
  const child = execFile(
    program,
    [...args, ...rest],
    { env: { ...process.env, ETCDCTL_API: "2" }, maxBuffer: 2 ** 26, timeout: TIMEOUT_MS },
    (error, stdout, stderr) => {
      const [, code] = /^Error: +(\d{3}):/m.exec(stderr) ?? [];
      if (code !== undefined) resolve(`error ${code}`);
      else if (error !== null) resolve(`status ${String(error.code)}: ${stderr.slice(0, 300)}`);
      else resolve(printed(call, stdout));
    },
  );
  child.stdin?.on("error", () => undefined); // EPIPE: the command failed before reading its input
  child.stdin?.end(input);
  return promise;
}

function commandArgs(call: KeyCall): readonly [args: readonly string[], input: string] {
  const { key } = call;
  switch (call.kind) {
    case "get":
      return [["get", key], ""];
    case "list":
      return [["ls", ...(call.recursive ? ["--recursive"] : []), key], ""];
    case "set": {
      const { value, prevValue, prevIndex } = call;
      const flags = [
        ...(prevValue === undefined ? [] : ["--swap-with-value", prevValue]),
        ...(prevIndex === undefined ? [] : ["--swap-with-index", String(prevIndex)]),
      ];
      return withValue(["set", ...flags, key], value);
    }
    case "post":
      return withValue(["mk", "--in-order", key], call.value);
    case "refresh":
      throw new Error("no command refreshes a key");
    case "delete":
      return [["rm", "--recursive", key], ""];
    case "watch":
  }
  return [["watch", "--after-index", String(call.after), key], ""];
}

/** Passes the value as an argument, or on stdin if it is too long. */
function withValue(
  args: readonly string[],
  value: string,
): readonly [args: readonly string[], input: string] {
  return value.length > ARG_LENGTH_MAX ? [args, value] : [[...args, value], ""];
}

function printed(call: KeyCall, output: string): CallResult {
  const shown = output.replace(/\n$/, "");
  if (call.kind === "get") return shown;
  if (call.kind === "watch") return [shown];
  if (call.kind !== "list") return "done";
  return shown === "" ? [] : shown.split("\n").toSorted();
}

function pemOf({ ca, own }: Caller): {
  readonly ca: Buffer;
  readonly cert: Buffer;
  readonly key: Buffer;
} {
  return { ca: readFileSync(ca), cert: readFileSync(own.cert), key: readFileSync(own.key) };
}
