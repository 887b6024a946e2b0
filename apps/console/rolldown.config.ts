import { createHash } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { defineConfig, type Plugin } from "rolldown";
import { bundledLicences } from "../../scripts/release/bundled-licences.mjs";

const SOURCES = join(import.meta.dirname, "src");
const DIST = join(import.meta.dirname, "dist");
const STYLES = ["page", "parts", "keys", "cluster", "access", "tables"].map((name) => `styles/${name}.css`);

// Compressed at build time, so kvd serves the files unchanged.
function packed(): Plugin {
  return {
    name: "packed",
    buildStart() {
      rmSync(DIST, { recursive: true, force: true });
      for (const name of ["index.html", "icon.svg", ...STYLES]) this.addWatchFile(join(SOURCES, name));
    },
    writeBundle(_options, bundle) {
      const files = new Map([
        ["icon.svg", readSource("icon.svg")],
        ["style.css", withoutSpace(STYLES.map(readSource).join("\n"))],
      ]);
      for (const [name, output] of Object.entries(bundle)) {
        const content = output.type === "chunk" ? output.code : String(output.source);
        files.set(name, content);
        rmSync(join(DIST, name));
      }
      const index = readSource("index.html");
      const hash = createHash("sha256").update(index);
      for (const [name, content] of [...files].toSorted(([a], [b]) => (a < b ? -1 : 1)))
        hash.update(`${name}\0${content}\0`);
      const build = hash.digest("hex").slice(0, 16);
      files.set("index.html", index.replace("BUILD", build));
      for (const [name, content] of files)
        writeFileSync(join(DIST, `${name}.gz`), gzipSync(content, { level: 9 }));
      writeFileSync(join(DIST, "build.txt"), build);
    },
  };
}

function readSource(name: string): string {
  return readFileSync(join(SOURCES, name), "utf8");
}

function withoutSpace(css: string): string {
  return css
    .replace(/\/\*.*?\*\//gs, "")
    .replace(/\s+/g, " ")
    .replace(/ ?([{};,]) ?/g, "$1");
}

export default defineConfig({
  input: { main: "src/main.tsx", worker: "src/live/worker.ts" },
  platform: "browser",
  transform: { target: "es2022" },
  plugins: [bundledLicences(), packed()],
  output: {
    dir: "dist",
    format: "esm",
    entryFileNames: "[name].js",
    chunkFileNames: "shared.js",
    minify: true,
  },
});
