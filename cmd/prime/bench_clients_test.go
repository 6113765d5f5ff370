package main

import "testing"

// TestBenchWithMostClients runs more clients than the replicas' control sockets have free connections.
func TestBenchWithMostClients(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	r := command("bench", "--clients=256", "--auth=replica", "--outstanding=1", "--storage=ephemeral",
		"--duration=200ms", "--rounds=1", "--json")
	if r.code != 0 {
		t.Fatalf("exit code %d: %s", r.code, r.err)
	}
}
