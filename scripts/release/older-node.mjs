// Polyfills that let the bundled programs run on Node 20. The bundler lowers the syntax (`transform.target`).

/**
 * The `output.intro` of the kvd and kvctl bundles: a version check and standard library polyfills. The check
 * matters because Debian 12 ships Node 18.
 *
 * Node 22.7.0 is rejected because its optimized Buffer.write encodes "é" as Latin-1. A member would replicate
 * corrupt keys and values.
 */
export const OLDER_NODE = `
if (process.getBuiltinModule === undefined) {
  process.stderr.write("This program needs Node.js 20.16 or newer, and this is " + process.version + ".\\n");
  process.exit(1);
}
if (process.version === "v22.7.0") {
  process.stderr.write("Node.js v22.7.0 corrupts non-ASCII text: install 22.8 or newer.\\n");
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
 * Stubs for two functions that undici references at load time. kv uses no workers and receives no zstd
 * responses.
 */
export const OLDER_NODE_FOR_UNDICI = `
process.getBuiltinModule("node:worker_threads").markAsUncloneable ??= () => {};
process.getBuiltinModule("node:zlib").createZstdDecompress ??= () => {
  throw new Error("Node 20 cannot read zstd");
};
`;
