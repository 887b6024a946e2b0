// Loads the system trust store. By default, Node.js trusts only its bundled CAs.

let isLoaded = false;

/**
 * Adds the system CAs to the defaults for connections without a CA file, as etcd and etcdctl do. This takes about
 * 100 ms.
 */
export function trustSystemCas(): void {
  if (isLoaded) return;
  isLoaded = true;
  const tls = process.getBuiltinModule("node:tls");
  const all = new Set([...tls.getCACertificates("default"), ...tls.getCACertificates("system")]);
  tls.setDefaultCACertificates([...all]);
}
