// @kv/wal 2
