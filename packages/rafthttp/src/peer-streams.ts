// Tracks the open streams to and from one peer, to detect that its process has exited.

/**
 * Reports a peer as down if it closed its last stream and then refused a new connection.
 *
 * The kernel closes all connections of a process that exits, long before any timeout would fire. A proxy
 * reload also closes them while the peer is alive, so the next dial decides. A partitioned peer closes
 * nothing and is never reported.
 */
export class PeerStreams {
  readonly #open = new Set<object>();
  readonly #onPeerDown: () => void;
  #isSuspect = false;

  constructor(onPeerDown: () => void) {
    this.#onPeerDown = onPeerDown;
  }

  /** Records a stream that either side has opened. */
  opened(stream: object): void {
    this.#open.add(stream);
    this.#isSuspect = false;
  }

  /** Records the end of a stream. Ignores a stream that was never opened. */
  closed(stream: object, isByPeer: boolean): void {
    if (this.#open.delete(stream)) this.#isSuspect = isByPeer && this.#open.size === 0;
  }

  /** Records a dial that was refused or reset, or that a proxy answered in the peer's place. */
  dialRefused(): void {
    if (!this.#isSuspect) return;
    this.#isSuspect = false;
    this.#onPeerDown();
  }
}

const CLOSED_CODES: ReadonlySet<unknown> = new Set(["ECONNREFUSED", "ECONNRESET", "EPIPE", "UND_ERR_SOCKET"]);

/** Whether the other side refused or closed a connection, as opposed to a timeout. */
export function isClosedByPeer(error: Error): boolean {
  return CLOSED_CODES.has(Reflect.get(error, "code"));
}
