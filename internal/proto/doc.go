// Package proto is the group of the protocol's types and encodings (layer 0). It is the only group that the consensus
// core may import.
//
// Start at group, which has all quorum arithmetic, and wire, which has every message between replicas and its encoding.
// Package feature lists the features of each protocol version. The others are clock (time as a value), trace (typed
// events), invariant (assertions) and frame (the framing on local sockets).
//
// The names of wire, group, clock and trace, and the layouts of their types that the frozen cores use, are part of
// stored formats. See TestLayout in internal/compat.
package proto
