// Package compat is the group for the frozen consensus cores of earlier releases and their storage format (layer 2).
// Only the group engine may import it.
//
// Package release1 runs clusters with protocol version 1. Package release2 only replays the write-ahead logs that
// release 2 wrote. Package image stores snapshots of protocol state, for these cores and for the current one. Start at
// internal/engine/rules, which selects a core.
//
// The two cores share all sub-protocols except session: catchup is below release1/core, and the others are below
// release2/core. In order, preorder and suspect, Config.Release1 selects the earlier behaviour (ADR 102).
//
// Do not edit the packages below release1/core and release2/core: TestFrozen checks their hashes. Protocol changes
// belong in internal/core.
package compat
