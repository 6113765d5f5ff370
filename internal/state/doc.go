// Package state is the group for application checkpoints and their transfer between replicas (layer 1).
//
// Start at merkle, which splits a checkpoint into blocks under a hash tree. Package snapshot stores checkpoints, and
// package transfer fetches one from other replicas and verifies each block. The agreement on a checkpoint's digest is
// in internal/core/checkpoint.
package state
