// Models what a power loss leaves of a real directory tree, for code that uses node:fs in this process.
//
// It follows POSIX: an fsync of a file makes its content durable, an O_DSYNC write its own range, an fsync of a
// directory its entries, and nothing else does. The model therefore intercepts only those calls, and reads the tree to
// see what each one covers. The fsyncs in the tree do not reach the disk, which keeps the tests fast.

import fs from "node:fs";
import { open } from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

export class PowerLossModel {
  path = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "kv-power-loss-")));
  /** The files and directories by inode number. An open descriptor prevents the reuse of each number. */
  #inodes = new Map();
  #states = new Map();
  #cleanup = new DisposableStack();

  static async start() {
    await using handle = await open(import.meta.filename);
    return new PowerLossModel(Object.getPrototypeOf(handle));
  }

  constructor(fileHandle) {
    this.#cleanup.defer(() => fs.rmSync(this.path, { recursive: true }));
    this.#cleanup.defer(syncBuiltinESMExports);
    const fsync = (fd) => this.#fsync(fd);
    for (const name of ["fsync", "fdatasync"]) {
      this.#replace(
        fs,
        name,
        (real) => (fd, done) => (fsync(fd) ? setImmediate(() => done(null)) : real(fd, done)),
      );
      this.#replace(fs, `${name}Sync`, (real) => (fd) => void (fsync(fd) || real(fd)));
    }
    this.#replace(fs, "writev", (real) => (fd, sources, position, done) => {
      if (!isDsync(fd)) return real(fd, sources, position, done);
      return real(fd, sources, position, (error, count) => {
        if (error === null) this.#fsync(fd, { start: position, end: position + count });
        done(error, count);
      });
    });
    for (const name of ["sync", "datasync"])
      this.#replace(
        fileHandle,
        name,
        (real) =>
          async function () {
            if (!fsync(this.fd)) await real.call(this);
          },
      );
    syncBuiltinESMExports();
    this.settle();
  }

  settle() {
    for (const inode of this.#scan()) inode.durable = inode.cached;
    this.#states.clear();
  }

  visible() {
    const [root] = this.#scan();
    return treeOf(root, ({ cached }) => cached);
  }

  durable() {
    const [root] = this.#scan();
    return treeOf(root, ({ durable }) => durable);
  }

  crashStates() {
    this.#recordStates(this.#scan());
    return [...this.#states.values()];
  }

  restore(tree) {
    for (const name of fs.readdirSync(this.path)) fs.rmSync(join(this.path, name), { recursive: true });
    for (const [name, content] of Object.entries(tree)) {
      if (content === null) fs.mkdirSync(join(this.path, name), { recursive: true, mode: 0o700 });
      else fs.writeFileSync(join(this.path, name), content, { encoding: "latin1", mode: 0o600 });
    }
    this.settle();
  }

  [Symbol.dispose]() {
    this.#cleanup.dispose();
  }

  #replace(owner, name, wrap) {
    const real = owner[name];
    owner[name] = wrap(real);
    this.#cleanup.defer(() => (owner[name] = real));
  }

  /** Makes a file durable, or only `range` of it. Returns false if the descriptor is outside the tree. */
  #fsync(fd, range) {
    const inodes = this.#scan();
    const inode = this.#inodes.get(idOf(fs.fstatSync(fd, { bigint: true })));
    if (inode === undefined) return false;
    this.#recordStates(inodes);
    inode.durable = range === undefined ? inode.cached : withRange(inode, range);
    return true;
  }

  /** Records the trees in which none, one or all of the unsynced directory entries have reached the disk. */
  #recordStates(inodes) {
    const record = (pick) => {
      const tree = treeOf(inodes[0], pick);
      this.#states.set(JSON.stringify(tree), tree);
    };
    record(({ durable }) => durable);
    record((inode) => (inode.isDirectory ? inode.cached : inode.durable));
    for (const directory of inodes.filter(({ isDirectory }) => isDirectory)) {
      const { cached, durable } = directory;
      for (const name of new Set([...cached.keys(), ...durable.keys()])) {
        // A rename is atomic, so the old name of a file that still exists does not vanish by itself.
        if (cached.get(name) === durable.get(name) || inodes.includes(durable.get(name))) continue;
        const entries = new Map(durable).set(name, cached.get(name));
        record((inode) => (inode === directory ? entries : inode.durable));
      }
    }
  }

  /** Reads the tree into `cached`, and returns its inodes with the root first. */
  #scan() {
    const found = [];
    const visit = (path) => {
      const inode = this.#inodeAt(path);
      if (inode === undefined) return undefined;
      found.push(inode);
      if (!inode.isDirectory) inode.cached = contentOf(inode.fd);
      else {
        const names = unlessMissing(() => fs.readdirSync(path)) ?? [];
        inode.cached = new Map(names.map((name) => [name, visit(join(path, name))]));
      }
      return inode;
    };
    visit(this.path);
    return found;
  }

  /** Returns undefined for special files, such as the socket of a directory lock. */
  #inodeAt(path) {
    const status = fs.lstatSync(path, { bigint: true, throwIfNoEntry: false });
    if (status === undefined || !(status.isFile() || status.isDirectory())) return undefined;
    if (this.#inodes.has(idOf(status))) return this.#inodes.get(idOf(status));
    const fd = unlessMissing(() => fs.openSync(path, "r"));
    if (fd === undefined) return undefined;
    this.#cleanup.defer(() => fs.closeSync(fd));
    const isDirectory = status.isDirectory();
    const empty = isDirectory ? new Map() : "";
    const inode = { fd, isDirectory, cached: empty, durable: empty };
    this.#inodes.set(idOf(fs.fstatSync(fd, { bigint: true })), inode);
    return inode;
  }
}

/** Flattens the tree below `root`. `pick` selects each inode's cached or durable version. */
function treeOf(root, pick) {
  const entries = [];
  const visit = (directory, prefix) => {
    for (const [name, inode] of pick(directory)) {
      if (inode === undefined) continue;
      entries.push([prefix + name, inode.isDirectory ? null : pick(inode)]);
      if (inode.isDirectory) visit(inode, `${prefix}${name}/`);
    }
  };
  visit(root, "");
  return Object.fromEntries(entries.toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

function isDsync(fd) {
  if (process.platform !== "linux") return false;
  const [, flags] = /^flags:\s+(\d+)/m.exec(fs.readFileSync(`/proc/self/fdinfo/${fd}`, "latin1"));
  return (Number.parseInt(flags, 8) & fs.constants.O_DSYNC) !== 0;
}

/** Returns a file's durable content, with one range taken from its cached content. */
function withRange({ cached, durable }, { start, end }) {
  return durable.slice(0, start).padEnd(start, "\0") + cached.slice(start, end) + durable.slice(end);
}

function idOf({ dev, ino }) {
  return `${dev}:${ino}`;
}

function contentOf(fd) {
  const bytes = Buffer.alloc(fs.fstatSync(fd).size);
  return bytes.toString("latin1", 0, fs.readSync(fd, bytes, { position: 0 }));
}

/** The thread pool can rename or remove a file during a scan. */
function unlessMissing(read) {
  try {
    return read();
  } catch (error) {
    if (error.code === "ENOENT") return undefined;
    throw error;
  }
}
