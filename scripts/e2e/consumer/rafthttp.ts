// The README example is self-contained.
// @kv/rafthttp 1
