//go:build race

package virtual

// underRace: a world has one goroutine, so the race detector has nothing to find in it, and makes it ten times slower.
const underRace = true
