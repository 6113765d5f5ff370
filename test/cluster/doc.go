// Package cluster tests the public API of package prime with whole clusters that run in one process. Start at
// cluster_test.go, which has the helpers that create and open a cluster. Tests with real processes are in test/e2e.
package cluster
