// Package release1 runs protocol version 1, the protocol of release 1, and replays its write-ahead logs. It adapts the
// frozen core in release2/core, with Config.Release1 set. The sub-protocols catchup and session of release 1 are below
// this package. Their behaviour never changes: fixes belong in internal/core, or in the code around the cores.
package release1
