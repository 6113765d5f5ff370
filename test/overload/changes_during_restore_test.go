package overload_test

import "testing"

// TestChangesDuringEveryRestore: each Restore meets one epoch change, which a Byzantine replica can arrange with its
// key rotations. The recovery must end, or at least raise the warning transfer-too-slow.
//
//make:test-long
func TestChangesDuringEveryRestore(t *testing.T) {
	r := runDayTwo(t, lightLoad+"do=wipe mib=2 restore=60s change=15s again=60s for=220s every=60s")
	if !r.finished && !r.tooSlow {
		t.Errorf("the replica has restored %d times, has not recovered, and has not warned", r.restores)
	}
}
