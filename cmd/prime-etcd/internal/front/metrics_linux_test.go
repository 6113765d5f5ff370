package front

import "testing"

func TestLimitsAreExported(t *testing.T) {
	f, _ := start(t)
	says(t, f.fetch(t, nil, "/metrics", ""), 200,
		"\nprime_etcd_connections_limit 16384\n", "\nprime_memory_limit_bytes ", "\nprime_memory_used_bytes ")
}
