// Package e2e tests the commands of prime-etcd with real processes, runs Kubernetes on it, and measures it. Each test
// is short unless an environment variable selects its long form, as these targets do:
//
//	make etcd-histories   # histories and watches under crashes, partitions and a Byzantine replica
//	make etcd-move        # migration from etcd and back
//	make etcd-upgrade     # histories and watches during a rolling upgrade from the latest release
//
// Each store version has a recorded history with the digests of its snapshots. TestRecordedHistories in internal/store
// replays them, and fails if a change of the store, of Go or of etcd's packages alters a version. The last target also
// replays them in the code of the latest release.
package e2e
