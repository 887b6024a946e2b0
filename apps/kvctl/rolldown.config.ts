import { defineConfig } from "rolldown";
import type { InputOptions, OutputOptions } from "rolldown";
import { BUILD_METADATA } from "../../scripts/release/build-metadata.mjs";
import { bundledLicences } from "../../scripts/release/bundled-licences.mjs";
import { NODE_CHECK, SYNTAX_TARGET } from "../../scripts/release/node-check.mjs";

const input: InputOptions = {
  platform: "node",
  transform: { target: SYNTAX_TARGET, define: { BUILD_METADATA: JSON.stringify(BUILD_METADATA) } },
  // Prefer ESM builds. The X.509 library's CommonJS builds would make run.js load the bundler's runtime chunk.
  // So would an "import" condition, because it also applies to require(), and gives dns-packet an ES module.
  resolve: { conditionNames: ["@kv/source", "node", "default"], mainFields: ["module", "main"] },
};

const output: OutputOptions = {
  dir: "dist",
  // CommonJS loads faster than ESM: 2 ms at startup, and again on the first connection.
  format: "cjs",
  sourcemap: true,
  chunkFileNames: "[name].js",
  // Strip comments, because Node.js parses the bundle on every run. Keep function and class names for stack
  // traces.
  comments: { annotation: false, jsdoc: false, legal: true },
  minify: { compress: true, mangle: false, codegen: { removeWhitespace: false } },
};

/** Marks dist/ as CommonJS, because the enclosing package is ESM. */
const COMMONJS = { type: "asset", fileName: "package.json", source: '{ "type": "commonjs" }\n' } as const;

/**
 * The chunks. Each loaded file adds 1 to 2 ms to startup, and by default every module that two commands
 * share would be a file of its own. A chunk gets the matching modules and everything that they import, except what
 * an earlier chunk has taken.
 */
const CHUNKS = {
  run: /kvctl\/src\/run\.ts/, // all that help and --version need
  session: /kvctl\/src\/connection\/session\.ts/,
  // These small modules come early, because otherwise their users would load a large chunk for them.
  shared: /kvctl\/src\/(?:apply\/variables|connection\/outage|tree\/version-key)\.ts|shared\/src\/size\.ts/,
  table: /kvctl\/src\/io\/table\.ts/,

  cluster: /kvctl\/src\/cluster\//,
  dump: /kvctl\/src\/dump\//,
  apply: /kvctl\/src\/apply\/(?!yaml)/,
  process: /kvctl\/src\/(?:process\/|holders\/watchdog\.ts)/, // the watchdog needs no client
  tree: /kvctl\/src\/tree\//,
  holders: /kvctl\/src\/(?:holders|exec)\//,
  "file-system": /wal\/src\/file-system\.ts/, // all that pull needs of the WAL
  offline: /kvctl\/src\/(?:data\/|history\/|backup\/restore\.ts)/,
  migration: /kvctl\/src\/migration\//,
};

export default defineConfig([
  {
    ...input,
    input: { main: "src/main.ts" },
    external: [/\/run\.ts$/],
    plugins: [
      {
        name: "package-json",
        generateBundle() {
          this.emitFile(COMMONJS);
        },
      },
    ],
    output: {
      ...output,
      intro: NODE_CHECK,
      cleanDir: true, // The builds run in order, and this is the first.
      paths: (id) => (id.endsWith("/run.ts") ? "./run.js" : id),
      dynamicImportInCjs: false, // import() would parse a CommonJS file again to find its exports.
    },
  },
  {
    ...input,
    // As an entry, session.js exports its functions directly, and so needs no helper from the runtime chunk.
    input: { run: "src/run.ts", session: "src/connection/session.ts" },
    // Let run.js export shared code, which would otherwise need an extra chunk.
    preserveEntrySignatures: "allow-extension",
    // undici is the client's default transport. kvctl never loads it (see src/connection/http-transport.ts).
    external: ["undici"],
    // This build contains all third-party code.
    plugins: [bundledLicences()],
    output: {
      ...output,
      codeSplitting: { groups: Object.entries(CHUNKS).map(([name, test]) => ({ name, test })) },
    },
  },
]);
