// Package crypto is the group for signatures, keys and erasure codes (layer 1).
//
// Start at sign/verifier.go, which checks the signatures of every message from a peer before the consensus core sees
// it. Package sign also signs messages in batches. Package identity holds the identity keys of replicas, in files or
// devices. Package erasure splits large requests into fragments. Package edtable verifies Ed25519 signatures with
// precomputed tables.
package crypto
