//go:build !race

package simtest

// UnderRace reports whether the race detector is on.
const UnderRace = false
