// What Node 20 lacks, as text at the head of a bundle: the programs run there too, and Node 20 is what many machines
// and images still bring. Syntax is the bundler's part (`transform.target`).

/**
 * The language's library, and what someone is told whose Node is older still: Debian 12 installs 18. For `output.intro` of
 * the bundlers of kvd and kvctl.
 *
 * After some thousand calls Buffer.write of 22.7.0 gives "é" one byte, as Latin-1 does: a member would log other keys and
 * values than it was sent, and the others would store those.
 */
export const OLDER_NODE = `
if (process.getBuiltinModule === undefined) {
  process.stderr.write("This program needs Node.js 20.16 or newer, and this is " + process.version + ".\\n");
  process.exit(1);
}
if (process.version === "v22.7.0") {
  process.stderr.write("Node.js v22.7.0 damages text that is not ASCII: install 22.8 or newer.\\n");
  process.exit(1);
}
Promise.withResolvers ??= function () {
  let resolve, reject;
  const promise = new this((...settle) => ([resolve, reject] = settle));
  return { promise, resolve, reject };
};
URL.parse ??= (url, base) => (URL.canParse(url, base) ? new URL(url, base) : null);
`;

/**
 * What undici takes hold of when it is loaded. The first is for workers, of which there are none; the second for
 * answers that nobody sends us.
 */
export const OLDER_NODE_FOR_UNDICI = `
process.getBuiltinModule("node:worker_threads").markAsUncloneable ??= () => {};
process.getBuiltinModule("node:zlib").createZstdDecompress ??= () => {
  throw new Error("Node 20 cannot read zstd");
};
`;
