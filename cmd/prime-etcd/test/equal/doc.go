// Package equal compares a frontend of four replicas with an embedded etcd. "make etcd-equal" runs the long form.
//
// One test sends the same random operations, valid and invalid, to both. Responses, errors and events must match, apart
// from the member's identity. It omits the two cases that differ on purpose: duplicate keys in a transaction, and a
// sorted RangeStream. PRIME_ETCD_OPERATIONS sets the number of operations, and PRIME_ETCD_SEED selects them:
//
//	PRIME_ETCD_OPERATIONS=10000 go test -v ./test/equal
//
// A second test takes processes of both through PRIME_ETCD_STEPS changes of rights and restarts, with open streams.
// They may differ only in the checks of open calls, in tokens that survive a restart, and in repeated list flags.
// TestImportServesWhatEtcdServes starts etcd on inconsistent data directories, and compares it with their imports.
package equal
