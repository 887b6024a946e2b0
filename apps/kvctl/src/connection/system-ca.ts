// Whom this machine trusts. Node.js by itself knows only the authorities that came with it.

/**
 * From now on connections for which no authority is named trust those of the system too, as etcdctl's do. Reading them takes
 * a tenth of a second. Node.js before 22.19 cannot do that while it runs.
 */
export function trustSystem(): void {
  const tls = process.getBuiltinModule("node:tls");
  if (typeof tls.setDefaultCACertificates !== "function") return;
  const all = new Set([...tls.getCACertificates("default"), ...tls.getCACertificates("system")]);
  tls.setDefaultCACertificates([...all]);
}
