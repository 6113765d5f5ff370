// Package succession decides whether an epoch has begun. Replicas, clients, followers, commands and the verifiers of
// receipts and backups all decide through it. docs/spec/succession.md has the rules and their proof.
//
// A party starts from an anchor, the configuration that it trusts. It accepts a later epoch when more than f members of
// a trusted epoch state that the later one began. They state that on a connection ([Agreed], [Witnesses]), or by
// signing a [Roster], which any party can pass on ([Roster.Next]). Each replica keeps the signed rosters in a [Ledger].
//
// The invariants are:
//
//  1. An epoch never confirms itself. The threshold and the keys that establish it come from a trusted epoch.
//  2. The signatures in a reconfiguration document show that the change was permitted, not that it took effect.
//  3. A correct replica signs a roster only after a correct replica has durably entered that epoch.
//  4. All correct replicas derive the same roster for an epoch, so their signatures combine.
//  5. A party that continues in the later epoch also needs answers from more than that epoch's f members, at addresses
//     from the anchor or from operators. Retired keys alone therefore cannot redirect it.
//
// The package opens no sockets.
package succession
