// Package release2 is the core of release 2, which reads the logs that release 2 wrote: only the core that decided
// knows what it decided last. It runs in no cluster. Its core is below, in packages of the names that they had then,
// and never changes; the one thing that has been added writes down what it remembers, as sections of their first
// version.
//
// Release 1 shares five of these packages (see package compat), so those do run in clusters with rules 1.
//
// No release after it needs such a copy: their logs say what was decided.
package release2
