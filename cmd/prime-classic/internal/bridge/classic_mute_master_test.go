package bridge

import (
	"testing"
	"time"
)

// The masters exchange signature shares through Spines, and the daemons do not use it. A master whose Spines daemon
// restarts misses shares while its replica stays connected, and then answers no client until its next transfer.
//
//make:test-slow
func TestMasterAnswersAgainAfterItsOwnNetworkFailed(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 1, func(w *world) {
		w.locked(func() { w.masters[6].mute = true })
		for range 30 {
			w.submit(1, 2, 3)
			if pass(time.Minute); !w.master(6).mute {
				return
			}
		}
		w.t.Errorf("the master has answered no client for 30 minutes; warnings: %v", w.daemons[6].Troubles())
	})
}

// r6 is faulty. Within its rate limit, it answers each probe of r5 with a probe of its own.
//
//make:test-slow
func TestOneReplicaCannotPreventTheRefresh(t *testing.T) {
	skipIfShort(t)
	simulate(t, 1, 1, func(w *world) {
		_ = w.daemons[6].Close()
		w.locked(func() { w.cut = 5 })
		w.step(2, 1, 2, 3, 4)
		seen := 0
		w.locked(func() { w.cut, seen = 0, len(w.records) })
		for end := time.Now().Add(10 * time.Minute); time.Now().Before(end) && w.master(5).mute; {
			pass(20 * time.Millisecond)
			var probes []note
			w.locked(func() {
				for ; seen < len(w.records); seen++ {
					if n, ok := parseNote(w.records[seen].Payload); ok && n.Kind == probe && w.records[seen].Origin == 5 {
						probes = append(probes, note{probe, nonce(), n.Value})
					}
				}
			})
			for _, n := range probes {
				w.order(6, n.encode())
			}
		}
		if w.master(5).mute {
			w.t.Error("10 minutes after the partition, master 5 answers no client, although four correct masters are ready")
		}
	})
}
