// A remote is a member that is not in the local membership yet but must be responded to. For example, a
// joining member responds to its leader this way while it catches up. A remote has a pipeline and no streams.

import { MessageType, type Message, type NodeId } from "@kv/raft";
import type { PeerProtocol } from "./capabilities.ts";
import type { TransportContext } from "./context.ts";
import { WarningLimiter } from "./log.ts";
import { PeerStatus } from "./peer-status.ts";
import { Pipeline } from "./pipeline.ts";
import { notifyPost } from "./receiver.ts";
import { UrlPicker } from "./url-picker.ts";

/** A member that is reachable only through the pipeline. */
export class Remote {
  readonly id: NodeId;
  /** The protocol of the remote's latest POST, or null before the first one. */
  dialect: PeerProtocol | null = null;
  readonly #context: TransportContext;
  readonly #pipeline: Pipeline;

  /** @throws {TransportError} E_URL */
  constructor(context: TransportContext, id: NodeId, urls: readonly string[]) {
    this.id = id;
    this.#context = context;
    this.#pipeline = new Pipeline(context, {
      id,
      picker: new UrlPicker(urls),
      status: new PeerStatus(id, context.clock, context.logger),
      warnings: new WarningLimiter(context.logger, context.clock),
      capabilities: null, // not needed, because we only respond to a remote
    });
  }

  /** Records the protocol of a POST from the remote. */
  observe(dialect: PeerProtocol): void {
    this.dialect = dialect;
  }

  /** Whether a snapshot to the remote is queued or in flight. */
  get hasSnapshot(): boolean {
    return this.#pipeline.hasSnapshot;
  }

  /** POSTs a message, or drops it and reports the loss. */
  send(message: Message): void {
    notifyPost(this.#context, message);
    if (this.#pipeline.send(message)) return;
    this.#context.receiver.reportUnreachable(this.id);
    if (message.type === MessageType.Snap) this.#context.receiver.reportSnapshot(this.id, false);
  }

  /** Aborts requests in flight. */
  stop(): void {
    this.#pipeline.stop();
  }
}
