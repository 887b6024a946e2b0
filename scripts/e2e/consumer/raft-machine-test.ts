// @kv/raft/guide/testing.md 1
