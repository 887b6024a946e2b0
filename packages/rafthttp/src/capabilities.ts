// Detects whether a peer is kv, so that members can use messages that etcd 2.x does not understand.
//
// etcd 2.3.8 mistakes a pre-vote for a message from a new leader and steps down, so it must never receive
// one. The version header is not enough, because a different program can start with the same ID and address
// at any time. Every raft request and response therefore carries a header that etcd ignores, and kv-only
// messages are sent only in the response to a request that carried it.

/** The highest feature level whose entries this release applies. */
const MAX_FEATURE_LEVEL = 4;

/** The header name, in lower case. Its value is a capability level; each level includes the lower ones. */
export const CAPABILITY_HEADER = "x-kv-raft";
/**
 * Level 1: understands all network messages of `@kv/raft`, including pre-votes. Level N + 1: also applies the
 * entries of feature level N.
 */
export const CAPABILITY_LEVEL: string = String(MAX_FEATURE_LEVEL + 1);

/**
 * The capability level of kv 1.5, which 1.4 announces too. Earlier releases can drop permissions, and the divergence
 * check cannot tell their stale disks from current ones, so a member accepts no raft message from them.
 */
const OLDEST_CAPABILITY_LEVEL = 4;

/** The response to such a release, and the reason for closing its stream. */
export const RELEASE_TOO_OLD = "the kv release is too old for this cluster: upgrade it to 1.5 first";

/** The minimum cluster versions that peers announce at the feature levels that this release supports. */
export const LEVEL_VERSIONS: readonly string[] = Array.from({ length: MAX_FEATURE_LEVEL }, (_, i) =>
  levelVersion(i + 1),
);

/** Returns the cluster version of a feature level above 0. */
export function levelVersion(level: number): string {
  return `100.${level}.0`;
}

/** The messages that a member understands: all those of `@kv/raft`, or only those of etcd 2.x. */
export type PeerProtocol = "kv" | "etcd2";

/** Maps the value of the capability header to the sender's protocol. */
export function protocolOf(header: string | readonly string[] | undefined): PeerProtocol {
  return capabilityOf(header) > 0 ? "kv" : "etcd2";
}

/** Returns the highest feature level that the sender of a capability header supports. */
export function maxFeatureLevelOf(header: string | readonly string[] | undefined): number {
  return Math.max(0, capabilityOf(header) - 1);
}

/** Reports whether the sender of a capability header is a kv release that must not share a cluster with this one. */
export function isReleaseTooOld(header: string | readonly string[] | undefined): boolean {
  const capability = capabilityOf(header);
  return capability > 0 && capability < OLDEST_CAPABILITY_LEVEL;
}

function capabilityOf(header: string | readonly string[] | undefined): number {
  return typeof header === "string" && /^[1-9]\d{0,8}$/.test(header) ? Number(header) : 0;
}

/**
 * Tracks one member's protocol from its latest request or response and from its open streams. If any open
 * stream lacks the header, the member counts as etcd, whatever the latest request says.
 */
export class Capabilities {
  #latest: PeerProtocol | null = null;
  #reported: PeerProtocol | null = null;
  readonly #etcdStreams = new Set<object>();
  readonly #onChange: (dialect: PeerProtocol) => void;

  /** `onChange` is called whenever the protocol changes, never twice in a row with the same value. */
  constructor(onChange: (dialect: PeerProtocol) => void) {
    this.#onChange = onChange;
  }

  /** The member's protocol, or null before first contact. An unreachable member keeps its last value. */
  get dialect(): PeerProtocol | null {
    return this.#etcdStreams.size > 0 ? "etcd2" : this.#latest;
  }

  /** Records the protocol of a request or response from the member. */
  observe(dialect: PeerProtocol): void {
    this.#latest = dialect;
    this.#notify();
  }

  /** Records a stream that either side has opened. */
  opened(stream: object, dialect: PeerProtocol): void {
    if (dialect === "etcd2") this.#etcdStreams.add(stream);
    this.observe(dialect);
  }

  /** Records the end of a stream. Ignores a stream that was never opened. */
  closed(stream: object): void {
    if (this.#etcdStreams.delete(stream)) this.#notify();
  }

  #notify(): void {
    const { dialect } = this;
    if (dialect === null || dialect === this.#reported) return;
    this.#reported = dialect;
    this.#onChange(dialect);
  }
}
