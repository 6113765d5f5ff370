package config_test

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/jobs"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// virtual is a cluster of four cores in virtual time. Each core gets its settings from host.LocalOf, as in prime run.
type virtual struct {
	t        *testing.T
	shared   *host.Shared
	replicas []*virtualReplica
	now      clock.Instant
	arrivals []arrival // by time
	steps    int
	// delay is how long a message takes; a negative delay loses it.
	delay func(from, to group.ID, kind wire.Kind) time.Duration
}

type virtualReplica struct {
	rules.Core
	id       group.ID
	worker   *jobs.Worker
	down     bool
	executed []string // ordinal and payload of each update
}

type arrival struct {
	at clock.Instant
	to *virtualReplica
	in core.Input
}

const virtualWall = int64(1000 * time.Hour)

// newCluster returns a valid configuration of four replicas with fixed keys.
func newCluster(number int, limits config.Limits) (c config.Cluster, keys []ed25519.PrivateKey) {
	c = config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: number, F: 1, Auth: config.AuthReplica,
		Verification: config.VerificationRule, AnyClient: true, Limits: limits}
	for id := 1; id <= 4; id++ {
		seed := [ed25519.SeedSize]byte{byte(id)}
		keys = append(keys, ed25519.NewKeyFromSeed(seed[:]))
		c.Replicas = append(c.Replicas, config.Replica{ID: id, PublicKey: keys[id-1].Public().(ed25519.PublicKey),
			PeerAddress: fmt.Sprint("127.0.0.1:710", id), ClientAddress: fmt.Sprint("127.0.0.1:720", id)})
	}
	return c, keys
}

// newVirtual starts a cluster in which the replica odd has other settings than the rest.
func newVirtual(t *testing.T, number int, usual config.Node, odd group.ID, set func(*config.Node)) *virtual {
	t.Helper()
	cluster, _ := newCluster(number, config.DefaultLimits())
	shared, err := host.NewShared(cluster)
	if err != nil {
		t.Fatal(err)
	}
	v := &virtual{t: t, shared: shared}
	for id := range shared.Group().All().All() {
		n := usual
		if n.ID = int(id); id == odd {
			set(&n)
		}
		if err := n.Validate(); err != nil {
			t.Fatal(err)
		}
		local := host.LocalOf(n, cluster)
		local.Wall, local.Seed = virtualWall, [32]byte{byte(id)}
		r := &virtualReplica{id: id}
		if r.Core, err = shared.NewCore(local); err != nil {
			t.Fatal(err)
		}
		r.worker, err = jobs.New(id, shared.Group(), shared.Wire(), func(*wire.Envelope) error { return nil })
		if err != nil {
			t.Fatal(err)
		}
		v.replicas = append(v.replicas, r)
	}
	return v
}

// run advances the time by d, or until done returns true, which it reports. done may be nil.
func (v *virtual) run(d time.Duration, done func() bool) bool {
	for until := v.now.Add(d); done == nil || !done(); {
		next := arrival{at: clock.Never}
		for _, r := range v.replicas {
			if !r.down && r.Deadline() < next.at {
				next = arrival{r.Deadline(), r, core.Tick}
			}
		}
		if len(v.arrivals) > 0 && v.arrivals[0].at <= min(next.at, until) {
			next, v.arrivals = v.arrivals[0], v.arrivals[1:]
		}
		if next.at > until {
			v.now = until
			return false
		}
		v.now = max(v.now, next.at)
		v.step(next.to, next.in)
	}
	return true
}

func (v *virtual) step(r *virtualReplica, in core.Input) {
	if r.down {
		return
	}
	v.steps++
	var out effect.Output
	r.Step(v.now, in, &out)
	for _, d := range out.Deliver {
		for _, u := range d.Updates {
			r.executed = append(r.executed, fmt.Sprint(d.Ordinal, " ", string(u.Payload)))
		}
	}
	for _, job := range out.Jobs {
		done := r.worker.Do(job)
		v.schedule(arrival{v.now, r, core.Input{Done: &done}})
	}
	for i := range out.Sends {
		v.send(r, &out.Sends[i])
	}
}

func (v *virtual) send(from *virtualReplica, s *effect.Send) {
	env := s.Signed
	if env == nil {
		env = wire.NewEnvelope(v.shared.Header(from.id), s.Msg)
		env.Finish(wire.Proof{Count: 1})
	}
	limits := v.shared.Wire()
	for to := range s.To.All() {
		delay := time.Duration(0)
		if to != from.id {
			delay = v.delay(from.id, to, env.Kind)
		}
		if delay < 0 {
			continue
		}
		copied, err := limits.Decode(env.Raw)
		if err != nil {
			v.t.Fatalf("%s of %s: %v", env.Kind, from.id, err)
		}
		v.schedule(arrival{v.now.Add(delay), v.replicas[to.Index()], core.Input{Message: copied}})
	}
}

func (v *virtual) schedule(a arrival) {
	i := len(v.arrivals)
	for i > 0 && v.arrivals[i-1].at > a.at {
		i--
	}
	v.arrivals = slices.Insert(v.arrivals, i, a)
}

// submit gives every running replica one update, and returns their number.
func (v *virtual) submit() (count int) {
	for _, r := range v.replicas {
		if !r.down {
			seq := uint64(virtualWall+int64(v.now))/1000 + 1
			v.step(r, core.Input{Submit: []wire.Update{
				{Client: wire.ClientID{byte(r.id)}, Seq: seq, Payload: fmt.Append(nil, r.id, seq)}}})
			count++
		}
	}
	return count
}

// await fails the test unless all running replicas execute the same count updates within d.
func (v *virtual) await(count int, d time.Duration) {
	v.t.Helper()
	running := slices.DeleteFunc(slices.Clone(v.replicas), func(r *virtualReplica) bool { return r.down })
	v.run(d, func() bool {
		return !slices.ContainsFunc(running, func(r *virtualReplica) bool { return len(r.executed) < count })
	})
	for _, r := range running {
		s := r.Status()
		if len(r.executed) != count || !slices.Equal(r.executed, running[0].executed) || s.Blacklist != 0 {
			v.t.Fatalf("after %v, %s has executed %d of %d updates in view %d, and blacklists %v: %q", time.Duration(v.now),
				r.id, len(r.executed), count, s.View, s.Blacklist, r.executed)
		}
	}
}
