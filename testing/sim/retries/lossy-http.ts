// A network between clients and members that loses, delays and duplicates requests and responses. It also has a proxy that
// drops the write ID, and an eavesdropper who reuses it.

import { Readable } from "node:stream";
import { text as readText } from "node:stream/consumers";
import { ClientHttp, type Caller } from "../applications/client-http.ts";
import type { TransportRequest, TransportResponse } from "../applications/library.ts";
import type { World } from "../environment/world.ts";
import type { Machine } from "../machine.ts";
import type { Recoveries } from "../recoveries.ts";
import type { RandomStream } from "../shared.ts";
import { Copies, verdictOf, type Reply } from "./copies.ts";
import { tagIn } from "./history.ts";
import type { RetryPlan } from "./plan.ts";

/** A user who has the same permissions as the applications. */
export const OTHER_USER = "other";

const WRITE_ID = "x-kv-write-id";
const COPY_TIMEOUT_MS = 5_000;

/** A request on the network. */
interface Packet {
  readonly caller: Caller;
  readonly request: TransportRequest;
}

/** The network of all applications. */
export class LossyHttp {
  readonly copies: Copies;
  /** While this is false, the network delivers every new message once. */
  isLossy = true;
  readonly #recoveries: Recoveries;
  readonly #world: World;
  readonly #plan: RetryPlan;
  readonly #random: RandomStream;
  readonly #http: ClientHttp;
  /** The requests that arrive only after all calls have ended. */
  readonly #held: Packet[] = [];
  readonly #byTag = new Map<string | null, Packet>();

  constructor(recoveries: Recoveries, plan: RetryPlan) {
    this.#recoveries = recoveries;
    this.#world = recoveries.cluster.world;
    this.#plan = plan;
    this.#random = this.#world.random("lossy network");
    this.#http = new ClientHttp(recoveries);
    this.copies = new Copies(recoveries);
  }

  /** Implements `Transport.send`. At the endpoints in `proxied`, a proxy drops the write ID. */
  async send(caller: Caller, sent: TransportRequest, proxied: readonly string[]): Promise<TransportResponse> {
    const random = this.#random;
    const request = proxied.includes(sent.endpoint) ? this.#withoutId(sent) : sent;
    const packet = { caller, request };
    // A refused connection carries no request that could be copied.
    const isLossy = this.isLossy && this.#machineAt(request.endpoint).listener !== null;
    const isWrite = request.method !== "GET";
    const hasId = writeIdOf(request) !== undefined;
    if (isWrite && !hasId && this.#machineAt(request.endpoint).running?.server.featureLevel === 3)
      this.#world.count("writeWithoutIdAtLevel3");
    if (isLossy && hasId) this.#duplicate(packet);

    const lossRate = isLossy ? (isWrite ? 0.15 : 0.03) : 0;
    if (random.chance(lossRate)) {
      if (isWrite && random.chance(0.7)) this.#deliverLate(packet);
      return this.#lose("requestLost", request);
    }
    const reply = await this.#exchange(packet);
    if (isLossy && hasId && verdictOf(reply) === "recorded" && random.chance(0.15)) void this.#forge(packet);
    if (random.chance(lossRate)) return this.#lose("responseLost", request);
    if (random.chance(lossRate)) await this.#world.sleep(random.below(random.pick([100, 1_500])));
    request.signal.throwIfAborted();
    return { ...reply, body: Readable.from([Buffer.from(bodyOf(request, reply))]) };
  }

  /** Sends a member two more copies of a write that had an ID: one now, and one after all calls have ended. */
  resend(tag: string, { clientUrl }: Machine): void {
    const packet = this.#byTag.get(tag);
    if (packet === undefined) return;
    const copy = toEndpoint(packet, clientUrl);
    this.#held.push(copy);
    void this.#deliver(copy);
  }

  /** Delivers the held requests, and waits for their responses. */
  async flush(): Promise<void> {
    await Promise.all(this.#held.splice(0).map((packet) => this.#deliver(packet)));
  }

  #withoutId(request: TransportRequest): TransportRequest {
    const { [WRITE_ID]: id, ...headers } = request.headers;
    if (id !== undefined) this.#world.count("writeIdDropped");
    return { ...request, headers };
  }

  #duplicate(packet: Packet): void {
    this.#byTag.set(tagIn(packet.request.body), packet);
    if (!this.#random.chance(0.3)) return;
    const { clientUrl } = this.#recoveries.cluster.machine(this.#random.below(60));
    this.#deliverLate(toEndpoint(packet, clientUrl));
  }

  #deliverLate(packet: Packet): void {
    const maxDelayMs = this.#random.pick([2, 200, 1_500, Infinity]);
    if (maxDelayMs === Infinity) this.#held.push(packet);
    else this.#world.after(this.#random.below(maxDelayMs), () => void this.#deliver(packet));
  }

  /** Resets the client's connection, or leaves the client waiting until it cancels the request. */
  async #lose(kind: "requestLost" | "responseLost", { signal }: TransportRequest): Promise<never> {
    this.#world.count(kind);
    this.#world.trace(`  ${kind}`);
    const isSilent = this.#plan.hasSilentLosses && this.#random.chance(0.1);
    if (!isSilent) await this.#world.sleep(this.#random.below(this.#random.pick([10, 300])));
    else if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
    signal.throwIfAborted();
    throw Object.assign(new Error("ECONNRESET"), { code: "ECONNRESET" });
  }

  /** Sends a request that no client waits for. */
  async #deliver({ caller, request }: Packet): Promise<void> {
    const signal = AbortSignal.timeout(COPY_TIMEOUT_MS);
    await this.#exchange({ caller, request: { ...request, signal } }).catch(ignoreLoss);
  }

  /** Reuses the ID of a finished write, as another user or for another request. */
  async #forge({ caller, request }: Packet): Promise<void> {
    const signal = AbortSignal.timeout(COPY_TIMEOUT_MS);
    const isOtherUser = this.#plan.hasAuth && this.#random.chance(0.6);
    const sending = isOtherUser
      ? this.#fetch({ ...caller, commonName: OTHER_USER }, { ...request, signal })
      : this.#fetch(caller, { ...this.#altered(request), signal });
    const reply = await sending.catch(ignoreLoss);
    if (reply !== undefined) this.copies.checkForgery(isOtherUser ? "otherUser" : "otherRequest", reply);
  }

  /** Returns a request with the same ID that writes `w0`. A member does not read the body of a denied request. */
  #altered(request: TransportRequest): TransportRequest {
    const tag = tagIn(request.body);
    if (tag !== null && this.#plan.restriction?.kind !== "revocation")
      return { ...request, body: request.body!.replace(tag, "w0") };
    return { ...request, method: "PUT", path: "/kv/raw/app/forged", body: "w0" };
  }

  async #exchange({ caller, request }: Packet): Promise<Reply> {
    const [session, number] = writeIdOf(request)?.split(" ") ?? [];
    if (session === undefined) return this.#fetch(caller, request);
    const machine = this.#machineAt(request.endpoint);
    const copy = {
      session,
      number: Number(number),
      tag: tagIn(request.body),
      machine,
      sentMs: this.#world.nowMs,
    };
    this.copies.sent(copy);
    const reply = await this.#fetch(caller, request);
    this.copies.check(copy, reply);
    return reply;
  }

  async #fetch(caller: Caller, request: TransportRequest): Promise<Reply> {
    const { status, header, body } = await this.#http.send(caller, request);
    const text = await readText(body);
    const id = request.headers[WRITE_ID];
    if (id !== undefined)
      this.#world.trace(`    [${id}] [${header("x-kv-write")}] ${text.slice(0, 300).trim()}`);
    return { status, header, text };
  }

  #machineAt(endpoint: string): Machine {
    return this.#recoveries.cluster.machines.find(({ clientUrl }) => clientUrl === endpoint)!;
  }
}

function toEndpoint({ caller, request }: Packet, endpoint: string): Packet {
  return { caller, request: { ...request, endpoint } };
}

/** `Client.request` expects JSON, so this puts the outcome of a raw write, which has no body, into one. */
function bodyOf({ path }: TransportRequest, { status, header, text }: Reply): string {
  if (!path.startsWith("/kv/raw/") || status >= 300) return text;
  return JSON.stringify({ index: Number(header("x-etcd-index")) });
}

/** Rethrows any error other than a connection error or a timeout, which both have a code. */
function ignoreLoss(error: unknown): undefined {
  if (!(error instanceof Error && "code" in error)) throw error;
}

/** Returns undefined if the header is missing, or only asks whether the member accepts IDs. */
function writeIdOf({ method, headers }: TransportRequest): string | undefined {
  return method === "GET" || headers[WRITE_ID] === "*" ? undefined : headers[WRITE_ID];
}
