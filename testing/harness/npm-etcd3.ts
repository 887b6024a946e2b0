// Gives the benchmarks npm's etcd3 client, which is a dependency of this workspace.

export { Etcd3 } from "etcd3";
