package rejuvenate

import (
	"context"
	"crypto/ed25519"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
)

func TestRetiredOperatorsDoNotReturn(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, 0)
	w.cluster.Auth, w.cluster.Verification = config.AuthReplica, config.VerificationRule
	for i := range w.cluster.Replicas {
		r := &w.cluster.Replicas[i]
		r.PublicKey, r.Identity = ed25519.NewKeyFromSeed(w.key()).Public().(ed25519.PublicKey), nil
	}
	operators := func() *reconfig.Operators {
		key := ed25519.NewKeyFromSeed(w.key()).Public().(ed25519.PublicKey)
		return &reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{key}}
	}
	f, proven := Fleet{file: w.dir + "/cluster.toml", known: trusted{w.cluster, operators(), nil}}, operators()
	m, err := f.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	err = errors.Join(f.save(trusted{w.cluster, proven, nil}), f.resume(m))
	if err != nil || !f.known.operators.Keys[0].Equal(proven.Keys[0]) {
		t.Errorf("a restart does not keep the saved operators; error: %v", err)
	}
	w.begins(2)
	one := []survey.Member{{State: operator.State{Operators: operators()}}}
	err = f.adopt(t.Context(), &survey.Running{Cluster: w.cluster, Members: one})
	if err == nil || f.known.Epoch != 1 {
		t.Error("an epoch was adopted without agreement on its operators")
	}
}

type unreachable struct{ World }

func (unreachable) Look(context.Context) (Cluster, error) { return Cluster{}, errAway }

func TestErrorBetweenTurnsIsReported(t *testing.T) {
	inWorld(t, 1, 0, func(w *world) {
		var told string
		s := Schedule{World: unreachable{}, Tell: func(e Event) { told += e.Text }}
		err := s.rest(w.t.Context(), time.Now().Add(time.Hour), "r1")
		if err != nil || strings.Count(told, errAway.Error()) != 1 {
			w.t.Errorf("events %q: %v", told, err)
		}
	})
}
