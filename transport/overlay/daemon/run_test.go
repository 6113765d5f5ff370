package daemon

import (
	"context"
	"crypto/ed25519"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/net/topology"
)

// TestStarts: a node counts its starts, and begins anew if it cannot read how many there were.
func TestStarts(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]uint64{"3\n": 4, "": 1, "many": 1, "1048576": 1, "99999999999999999999": 1} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, startsFile), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		for i := range uint64(2) {
			if got, err := nextStart(dir); err != nil || got != want+i {
				t.Errorf("after %q: start %d, %v, want %d", text, got, err, want+i)
			}
		}
	}
}

// TestStrangersKnock: a node asks its replicas about the cluster when somebody with an unknown key comes, and not more
// often because many do.
func TestStrangersKnock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, key, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		c := &cluster{folder: &topology.Folder{Key: key}, knocked: make(chan struct{})}
		go c.follow(ctx, func(map[int]ed25519.PublicKey) { t.Error("a cluster without replicas has changed") })
		asked := 0
		for ctx.Err() == nil {
			select {
			case c.knocked <- struct{}{}:
				asked++
			case <-ctx.Done():
			}
		}
		if least, most := 10, int(time.Hour/askEvery)*6; asked < least || asked > most {
			t.Errorf("it asked %d times in an hour, want %d to %d", asked, least, most)
		}
	})
}
