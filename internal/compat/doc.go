// Package compat is the group for the frozen consensus cores of earlier releases and their storage format (layer 2).
// Only the group engine may import it.
//
// Package release1 runs clusters with protocol version 1. Package release2 only replays the write-ahead logs that
// release 2 wrote. Package image stores snapshots of protocol state, for these cores and for the current one. Start at
// internal/engine/rules, which selects a core.
//
// Both cores are the one package release2/core, in which Config.Release1 selects the earlier behaviour (ADR 102). Its
// sub-protocols are below it, except catchup and the session table of release 1, which are below release1/core, and
// those that still behave as released, which it imports from internal/core.
//
// Do not edit the packages below release1/core and release2/core: TestFrozen checks their hashes. Protocol changes
// belong in internal/core. TestSharedPackages says what to do before changing one of the imported packages.
package compat
