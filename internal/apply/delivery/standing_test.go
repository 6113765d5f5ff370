package delivery

import (
	"testing"

	"github.com/primebft/prime/app"
)

// TestRestoreOfAReplayIsRestoring checks that a slow Restore is not taken for a blocked call while the application is
// still behind, as it is during a replay.
func TestRestoreOfAReplayIsRestoring(t *testing.T) {
	for name, want := range map[string]bool{"Restore": true, "Deliver": false} {
		d := querying(app.Func(func(app.Record) []byte { return nil }))
		d.o.Records.backlog.state = Behind
		d.beginCall(name)
		if s := d.Standing(); s.Restoring != want || s.Call != name {
			t.Errorf("during %s: %+v, want Restoring %t", name, s, want)
		}
	}
}
