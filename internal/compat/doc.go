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
// # Data under protocol version 1
//
// The write-ahead log has only the core's inputs, with their times. A start gives them to a new core, which is
// deterministic and so reaches the same state. It checks that the core wants to send each own signed message in the
// log, and sends those again that never came back signed. A log of another Behaviour is refused. Of messages that
// changed nothing (effect.Output.Known), only the times are logged. Release 1 also omitted the peers' requests for
// data, so a replay may measure the leader differently. TAT-MEASURE and NEW-LEADER bind no replica, and are therefore
// not compared. Segments have no salt and are filled with zeros, because release 1 must read them.
//
// An image is the core's whole memory after a step that made a checkpoint due, with the own messages and jobs that had
// not come back. It begins with a fingerprint of all its types and of Behaviour. A start refuses another fingerprint,
// and then uses the beginning of the log if that remains. Images copy large requests instead of referring to the log.
//
// A client session remembers a window of 1,024 numbers below its highest. Evicting the least recently used session
// raises one floor for all new sessions. A number may be at most ten minutes ahead of ordered time, so that one client
// cannot raise that floor out of reach. There are no shares, so a Byzantine replica can evict other clients' sessions.
//
// # Changes
//
// Do not edit the packages below release1/core and release2/core: TestFrozen checks their hashes. Protocol changes
// belong in internal/core. TestSharedPackages says what to do before changing one of the imported packages.
package compat
