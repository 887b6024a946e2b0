import { defineConfig } from "rolldown";
import type { InputOptions, OutputOptions } from "rolldown";
import { BUILD_METADATA } from "../../scripts/release/build-metadata.mjs";
import { bundledLicences } from "../../scripts/release/bundled-licences.mjs";
import { OLDER_NODE } from "../../scripts/release/older-node.mjs";

const input: InputOptions = {
  platform: "node",
  transform: { target: "node20", define: { BUILD_METADATA: JSON.stringify(BUILD_METADATA) } },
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

// Each loaded file adds 1 to 2 ms to startup. Help and --version need only main.js and run.js; commands load
// the other chunks on demand.
//
// session.js loads the runtime chunk unless Rolldown can merge the client into it. For that, each lazily loaded
// module that depends on session.ts must import it directly, and the client must not reach its own code through
// a re-export in another chunk.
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
      cleanDir: true, // The builds run in order, and this is the first.
      paths: (id) => (id.endsWith("/run.ts") ? "./run.js" : id),
      dynamicImportInCjs: false, // import() would parse a CommonJS file again to find its exports.
    },
  },
  {
    ...input,
    input: { run: "src/run.ts" },
    // Let run.js export shared code, which would otherwise need an extra chunk.
    preserveEntrySignatures: "allow-extension",
    // undici is the client's default transport. kvctl never loads it (see src/connection/http-transport.ts).
    external: ["undici"],
    // This build contains all third-party code.
    plugins: [bundledLicences()],
    output: {
      ...output,
      intro: OLDER_NODE,
      // Keep everything that run.js imports statically in that file, whichever other chunks share it.
      codeSplitting: { groups: [{ name: "run", tags: ["$initial"] }] },
    },
  },
]);
