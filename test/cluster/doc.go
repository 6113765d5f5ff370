// Package cluster tests the public API of package prime with whole clusters that run in one process, in virtual time.
// With PRIME_REAL_TIME=1, they use the real clock and loopback sockets instead. Start at cluster_test.go, which has the
// helpers that create and open a cluster. Tests with real processes are in test/e2e.
package cluster
