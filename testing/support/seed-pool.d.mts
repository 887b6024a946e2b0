/** Calls the `runSeed` export of `module` for each task in a worker thread, and yields the results in order. */
export function runSeeds<Result>(module: URL, tasks: Iterable<unknown>): AsyncGenerator<Result>;
