// The README example is self-contained.
// @kv/http 1
