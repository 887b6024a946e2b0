import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { defineConfig } from "rolldown";
import type { InputOptions, OutputOptions, Plugin } from "rolldown";
import { BUILD_METADATA } from "../../scripts/release/build-metadata.mjs";
import { bundledLicences } from "../../scripts/release/bundled-licences.mjs";
import { NODE_CHECK, SYNTAX_TARGET } from "../../scripts/release/node-check.mjs";

const CONSOLE = join(import.meta.dirname, "dist", "console");

/** Copies the console's build output into dist/console, from where kvd serves it. */
function withConsole(): Plugin {
  return {
    name: "with-console",
    writeBundle() {
      rmSync(CONSOLE, { recursive: true, force: true });
      cpSync(join(import.meta.dirname, "..", "console", "dist"), CONSOLE, { recursive: true });
    },
  };
}

/**
 * Loads `node:http` with `require`. An import evaluates its `WebSocket` getter, which loads Node's own undici. On
 * Node.js 26, that is a tenth of the CPU time of a start.
 */
function requireHttp(): Plugin {
  const wrapper = "\0node-http.cjs";
  return {
    name: "require-http",
    resolveId: (id, _, { kind }) => (id === "node:http" && kind === "import-statement" ? wrapper : null),
    load: (id) => (id === wrapper ? 'module.exports = require("node:http");' : null),
  };
}

// The native CRC module is not bundled: it is optional and is not JavaScript.
const NATIVE = /^@node-rs\//;
const GATEWAY = /\/gateway\/start\.ts$/;
const SELF_SIGNED = /\/self-signed\.ts$/;

/** Maps the modules that are loaded on demand to their bundles. */
function bundleOf(id: string): string {
  if (GATEWAY.test(id)) return "./gateway.js";
  return SELF_SIGNED.test(id) ? "./self-signed.js" : id;
}

const licences = bundledLicences();

const input: InputOptions = {
  platform: "node",
  transform: { target: SYNTAX_TARGET, define: { BUILD_METADATA: JSON.stringify(BUILD_METADATA) } },
  resolve: { conditionNames: ["@kv/source", "import", "node", "default"] },
};

const output: OutputOptions = {
  format: "esm",
  intro: NODE_CHECK,
  sourcemap: true,
  paths: bundleOf,
  codeSplitting: false,
  // The source stays in memory, and a single non-ASCII character in it costs 3 to 10 MB on Node.js 26. LICENSES.txt has the
  // legal comments. Names and line breaks stay, for stack traces.
  comments: false,
  minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
};

// Members and proxies load one bundle, and gateways load a second, self-contained one. Shared code is
// duplicated, because a common chunk would add a file to every startup.
export default defineConfig([
  {
    ...input,
    input: "src/main.ts",
    external: [NATIVE, GATEWAY, SELF_SIGNED],
    plugins: [requireHttp(), licences, withConsole()],
    output: { ...output, file: "dist/main.js" },
  },
  {
    ...input,
    input: "src/gateway/start.ts",
    external: [NATIVE, SELF_SIGNED],
    plugins: [requireHttp()],
    output: { ...output, file: "dist/gateway.js" },
  },
  {
    ...input,
    input: "src/tls/self-signed.ts",
    plugins: [licences],
    output: { ...output, file: "dist/self-signed.js" },
  },
]);
