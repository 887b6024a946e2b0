// @kv/raft/guide/testing.md 2
