// Package snapshot keeps the checkpoints of one replica: in files of one directory, or in memory.
//
// A checkpoint is written as a stream, and cut into blocks that are hashed as they go by (package merkle). Each block
// is stored once, in an immutable file that is named by its leaf, and a checkpoint is a list of leaves. A checkpoint
// therefore costs only the blocks that no other one has. docs/spec/checkpoint-store.md has the formats and the rules.
//
// Three orders make this safe after a crash: a block is synced before it gets its name, a list is written after the
// names of its blocks are durable, and a list gets its name after its sync. References exist only in memory, and Open
// counts them from the lists.
//
// Every block that is read is verified, so a damaged checkpoint is never given to anybody. It is dropped together with
// all others that share the block. The next checkpoint or transfer (Incoming) reuses the intact blocks.
package snapshot
