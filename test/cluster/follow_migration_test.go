package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
)

// withoutRequests is a core whose requests are lost, so that its epoch stays without ordinals.
type withoutRequests struct{ core.Machine }

func (w withoutRequests) Step(now clock.Instant, in core.Input, out *effect.Output) {
	w.Machine.Step(now, in, out)
	out.Sends = slices.DeleteFunc(out.Sends, func(s effect.Send) bool {
		return s.Msg != nil && s.Msg.Kind() == wire.KindPreorderRequest
	})
}

// A follower starts from the first checkpoint of an epoch without ordinals. It answers only if the version is older.
func TestFollowerInAnEpochWithoutOrdinals(t *testing.T) {
	for name, first := range map[string]int{"same version": 1, "new version": 0} {
		vtime.Run(t, name, func(t *testing.T) {
			often(t)
			p, cfg := planForReader(t, 0, func(c *config.Cluster) { c.ApplicationVersion = first })
			epoch := 0
			p.open(t, 1, new(savedRegister),
				intercept.Core(func(_ node.WrapContext, m core.Machine) core.Machine {
					if epoch++; epoch == 1 {
						return m
					}
					return withoutRequests{m}
				}))
			cfg.Cluster = p.reconfigure(t, config.Edits{Settings: []string{"application_version=1"},
				AddReaders: [][32]byte{client.PublicKey(client.NewKey())}})
			f, began := openFollower(t, cfg, new(savedRegister)), time.Now()
			a, err := f.Query(t.Context(), []byte("get"))
			if first == 1 && (err != nil || string(a.Value) != "0 v1") {
				t.Errorf("got %q, %v", a.Value, err)
			}
			if first == 0 && (!errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "not migrated")) {
				t.Errorf("got %q, %v", a.Value, err)
			}
			if took := time.Since(began); took > 6*time.Second {
				t.Errorf("the query took %s", took)
			}
		})
	}
}
