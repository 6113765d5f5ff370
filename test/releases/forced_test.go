package releases

import (
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

// TestForcedChangeAcrossReleases forces a reconfiguration with one survivor, and brings back an absent replica of this
// version. If the file or the survivor is of release 5, there is no completion, and the operator submits twice.
func TestForcedChangeAcrossReleases(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for name, x := range map[string]struct {
		file, survivor *release
		size           []string
	}{
		"current":           {today, today, nil},
		"old file":          {release5, today, nil},
		"old survivor":      {today, release5, nil},
		"old survivor of 6": {today, release5, []string{"--k", "1"}},
		"both old of 7":     {release5, release5, []string{"--f", "2"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, release5, x.size...)
			c.start(x.survivor, c.all...)
			kept := c.submit(1, "kept")
			c.reach(2, kept.Ordinal)
			c.kill(c.all[1:]...)
			file := filepath.Join(t.TempDir(), "change.json")
			signer := []string{"--dir", c.dir, "--yes", "--operator-key", c.operatorKey()}
			x.file.prime(t, append([]string{"change", "--survivors", "--from=r1", "--absent=r2,r3", "--out", file},
				signer...)...)
			if x.file == today {
				release5.prime(t, append([]string{"change", "sign", filepath.Join(filepath.Dir(file), "change.public.json")},
					signer...)...)
			}
			today.prime(t, "change", "submit", "--dir", c.dir, "--yes", file)
			c.running[2] = spawn(t, today.program(t, "prime"), "run", "--dir", c.folder(2))
			c.someone("finished replaying")
			if x.file != today || x.survivor != today {
				today.prime(t, "change", "submit", "--dir", c.dir, "--yes", file)
			}
			c.ready(2)
			wait.Until(t, "r2 to enter epoch 2", func() bool { return c.status(2).Epoch == 2 })
			after := c.submit(1, "after")
			if c.reach(2, after.Ordinal); c.status(2).Delivered != 2 {
				t.Errorf("r2 has %+v, want two updates", c.status(2))
			}
		})
	}
}
