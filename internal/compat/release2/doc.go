// Package release2 is the core of release 2, which reads the logs that release 2 wrote: only the core that decided
// knows what it decided last. It runs in no cluster. Its core is below, in packages of the names that they had then,
// and its behaviour never changes. The Save methods were added to write its state as sections of version 1.
//
// Release 1 shares most of these packages (see package compat), so those do run in clusters with rules 1.
//
// No release after it needs such a copy: their logs say what was decided.
package release2
