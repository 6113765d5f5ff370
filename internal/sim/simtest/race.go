//go:build race

package simtest

// UnderRace reports whether the race detector is on. It makes a simulation ten times slower and finds nothing in a
// single goroutine, so tests run fewer simulations with it.
const UnderRace = true
