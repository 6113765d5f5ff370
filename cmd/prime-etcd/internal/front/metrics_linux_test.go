package front

import "testing"

//make:test-slow
func TestLimitsAreExported(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, _ := start(t)
	says(t, f.fetch(t, nil, "/metrics", ""), 200,
		"\nprime_etcd_connections_limit 16384\n", "\nprime_memory_limit_bytes ", "\nprime_memory_used_bytes ")
}
