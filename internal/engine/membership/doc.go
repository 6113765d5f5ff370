// Package membership decides about a replica's life around its epochs: whether it remembers everything that it signed,
// with which state it joins, whether the others have gone on without it, when it may leave an epoch, how it gets a new
// key, and when a cluster that remembers nothing begins anew.
//
// A Member is one replica in one epoch. It is a deterministic machine: everything that it knows comes through Step and
// Answered, and through the Changes that its folder has. It decides by what other replicas have said lately: each rule
// is a function of that, and names the questions whose answers it lacks. The owner asks them, and brings the answers.
// Package operator does that over TLS, package sim in virtual time: what is simulated is what ships.
//
// The rules, and why they are sound, are in docs/spec/reconfiguration.md.
package membership
