// Package identity has the permanent keys of replicas. One certifies the session key that its replica gets when
// it is renewed, and signs nothing else: whoever reads a session key can speak for the replica until the next
// renewal, and no longer. A permanent key is in a file, in a TPM 2.0, or in another device, to which a program
// of its own speaks: see docs/adr/0041-keys-in-devices.md.
package identity
