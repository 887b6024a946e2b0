/**
 * Test kits for your own storage and state machine. They work with any test runner.
 *
 * @module @kv/raft/testing
 */

export { storageTests, type StorageTest, type StorageUnderTest } from "./storage-tests.ts";
export { TestCluster, type TestClusterOptions } from "./test-cluster.ts";
export { checkMachine, type CheckMachineOptions } from "./check-machine.ts";
