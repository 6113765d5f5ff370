// Package vtime runs tests in virtual time, on a network in memory. The clock advances only when all goroutines of the
// test are blocked, so a slow or frozen machine cannot make a deadline expire.
//
// The network is global to the process. A test that uses this package must not call t.Parallel, and neither must its
// parent. A goroutine that waits for a mutex does not count as blocked: to make an application hang, use a channel.
//
// To save CPU time, a test in virtual time has small log segments in its temporary directory, a classical key exchange
// in TLS, and fewer garbage collections. Tests in real time keep the runtime's defaults.
package vtime

import (
	"os"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// active is true while a test has replaced the network.
var active atomic.Bool

// Test runs a test in virtual time. If the environment variable PRIME_REAL_TIME is set, it runs the same test in real
// time and on real sockets instead, in parallel with others.
func Test(t *testing.T, test func(*testing.T)) {
	t.Helper()
	if os.Getenv("PRIME_REAL_TIME") != "" {
		t.Parallel()
		test(t)
		return
	}
	TestOn(t, NewNetwork(), test)
}

// Run is [Test] for a subtest. The parent itself must not run in virtual time.
func Run(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, test) })
}

// NewNetwork returns the kind of network that [Test] uses. Its writes never block.
func NewNetwork() *memnet.Network {
	network := memnet.New()
	network.Unbounded = true
	return network
}

// TestOn always runs a test in virtual time. It is for tests that control the network, sleep, or assert durations.
func TestOn(t *testing.T, network vnet.Network, test func(*testing.T)) {
	t.Helper()
	if active.Swap(true) {
		t.Fatal("vtime: another test has replaced the network; remove t.Parallel from both tests and their parents")
	}
	defer active.Store(false)
	defer vnet.Use(network)()
	defer vfs.UseSmallSegments(os.TempDir())()
	defer useCheapKeyExchange()()
	if os.Getenv("GOGC") == "" {
		defer debug.SetGCPercent(debug.SetGCPercent(400))
	}
	skipped := false
	synctest.Test(t, func(t *testing.T) {
		defer func() { skipped = t.Skipped() }()
		// Virtual time starts in 2000, but some values, such as etcd's raised revisions, count from 2025.
		time.Sleep(time.Until(time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the last timeouts expire
		test(t)
	})
	if skipped { // synctest would report that the test has passed
		t.SkipNow()
	}
}

// useCheapKeyExchange makes TLS use X25519 alone, until restore is called. By default, each handshake also generates
// keys for ML-KEM and P-384, and without ML-KEM it would prefer P-384, which is slower still.
func useCheapKeyExchange() (restore func()) {
	previous := os.Getenv("GODEBUG")
	_ = os.Setenv("GODEBUG", "tlsmlkem=0,tlsdemote256ecc=0,"+previous) // fails only for an invalid name
	return func() { _ = os.Setenv("GODEBUG", previous) }
}

// Elapse accounts for the duration of work, such as a restart, which takes no virtual time by itself. In a test that
// runs in real time, it does nothing.
func Elapse(d time.Duration) {
	if active.Load() {
		time.Sleep(d)
	}
}
