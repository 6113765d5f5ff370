//go:build race

package cluster

// underRace: clusters that change again and again take minutes with the race detector. `make gates` runs them without
// it, and TestClusterChanges is for the detector.
const underRace = true
