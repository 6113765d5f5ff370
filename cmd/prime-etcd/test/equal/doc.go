// Package equal has a test that sends the same random operations to an embedded etcd and to a front of a cluster of
// four, and compares all that they answer. PRIME_ETCD_OPERATIONS says how many, PRIME_ETCD_SEED which:
//
//	PRIME_ETCD_OPERATIONS=10000 go test -v ./test/equal
//
// A second test compares processes through PRIME_ETCD_STEPS changes of rights and restarts, with open streams.
package equal
