package succession

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestDamagedVerdict: the replica refuses to start, and the command that it names installs the peers' state.
func TestDamagedVerdict(t *testing.T) {
	runMixed(t, []program{{}, {}, {}, {}}, func(c *mixedCluster) {
		c.submit("add")
		c.Checkpoint()
		c.submit("add")
		vtime.Elapse(2 * time.Second)
		c.Kill(4)
		cfg := c.load(4)
		refused := func(what string) {
			r, err := prime.Open(cfg, new(stamped), prime.WithoutControlSocket())
			if err == nil {
				_ = r.CloseNow()
			}
			if !strings.Contains(fmt.Sprint(err), "prime recover --application") {
				c.t.Fatalf("%s: %v", what, err)
			}
		}
		path := filepath.Join(c.Dir(4), recovery.RecordFile)
		c.must(vfs.MkdirAll(path, 0o700))
		refused("unreadable")
		c.must(vfs.Remove(path))
		for _, text := range []string{"", "null", `{"trust": "sou`, `{"trust": "contradicted"}`, `{"wrong": 99}`,
			`{"trust": "sounds", "condemned": true}`, fmt.Sprintf(`{"trust": "sound", "wrong": %d}`, uint64(math.MaxUint64)),
			`{"trust": "sound", "wrong": 9, "others": "12"}`, `{"crc32c": "00000000", "trust": "sound", "wrong": 9}`} {
			c.must(vfs.WriteFile(path, []byte(text), 0o600))
			refused(text)
		}
		dir, err := datadir.Open(cfg.Dir)
		c.must(err)
		c.must(errors.Join(dir.CondemnApplication(cfg), dir.Close()))
		c.Restart(4)
		c.wantHealed(0)
		if text, err := vfs.ReadFile(path); !strings.Contains(string(text), `"sound"`) || c.Config().Epoch != 1 {
			c.t.Errorf("in epoch %d, the verdict is %s, %v", c.Config().Epoch, text, err)
		}
	})
}
