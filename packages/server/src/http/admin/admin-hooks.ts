// Hooks through which operators inspect and configure the host process. They are optional for an embedded
// member.

/** The process that runs a member. */
export interface AdminHooks {
  /** The command line. It must not contain secrets, because `/debug/vars` is unauthenticated. */
  readonly commandLine: readonly string[];
  /** Maximum number of open file descriptors. */
  readonly fileDescriptorLimit: number;
  /** Returns memory statistics in bytes, by name. */
  memory(): Readonly<Record<string, number>>;
  /** Returns metrics in Prometheus text format 0.0.4. */
  metrics(): Promise<string>;
  /**
   * Sets the level of all loggers. `word` is a level's name, initial or number, case-insensitive.
   *
   * @returns the level's full name, or null if it is unknown.
   */
  setLogLevel(word: string): string | null;
}
