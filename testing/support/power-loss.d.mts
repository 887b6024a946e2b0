/// <reference lib="esnext.disposable" />

/** The content of each file in Latin-1, or null for a directory, by relative path. */
export type Tree = Readonly<Record<string, string | null>>;

/** A temporary directory that tracks which of its changes would survive a power loss. */
export class PowerLossModel implements Disposable {
  readonly path: string;

  private constructor();
  /** Creates the directory, and intercepts this process's fsyncs until disposal. */
  static start(): Promise<PowerLossModel>;
  /** Makes the current tree durable and forgets the crash states. Call it after a test's setup. */
  settle(): void;
  /** Returns the tree that a running program sees. */
  visible(): Tree;
  /** Returns the tree after a power loss that keeps only what has been fsynced. */
  durable(): Tree;
  /** Returns the distinct trees that a power loss could have left, before each fsync since `settle` or now. */
  crashStates(): readonly Tree[];
  /** Replaces the directory's content with `tree`, as after a reboot, and settles. */
  restore(tree: Tree): void;
  [Symbol.dispose](): void;
}
