//go:build race

package cluster

// underRace skips the tests with many reconfigurations, which take minutes with the race detector.
// `make test-virtual` runs them without it.
const underRace = true
