package reconfig_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestRotationPauseAfterClockWasAhead: files from the future hold up a key rotation for the usual ten minutes.
func TestRotationPauseAfterClockWasAhead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		running, key := renewable(t)
		dir := t.TempDir()
		ask := func(c *reconfig.Chain) error {
			d, err := reconfig.NewRenewal(running, operators(1, "alice"), 2, session(t), permanent(key))
			if err != nil {
				t.Fatal(err)
			}
			return c.Propose(d, 0)
		}
		for c := open(t, dir); ask(c) == nil; {
		}
		files, _ := filepath.Glob(filepath.Join(dir, "epochs", "proposed-*.json"))
		for _, path := range files {
			if err := os.Chtimes(path, time.Time{}, time.Now().AddDate(10, 0, 0)); err != nil {
				t.Fatal(err)
			}
		}
		c := open(t, dir)
		named(t, "at once", ask(c), "renewal: r2 has had votes")
		<-time.After(10 * time.Minute) // virtual time
		if err := ask(c); err != nil {
			t.Error(err)
		}
	})
}
