package delivery

import (
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// versionedState keeps the arguments of the last call of Version.
type versionedState struct {
	saved
	version int
	from    uint64
}

func (*versionedState) NewestVersion() int { return 2 }

func (v *versionedState) Version(version int, from uint64) error {
	v.version, v.from = version, from
	return nil
}

// TestVersionFollowsRestore checks that a replica's application knows its version before a snapshot or a direct read,
// but is not told that of the running epoch while records of another one may follow.
func TestVersionFollowsRestore(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		ordinal uint64
		begins  uint32
		version int
		from    uint64
	}{{3, 0, 0, 0}, {5, 2, 2, 6}, {8, 0, 2, 9}, {8, 3, 0, 0}} {
		a := &versionedState{}
		s := newStepper(a, func(o *Options) { o.Version = 1 })
		s.execute(1, 5)
		s.o.Version = 2
		s.nextEpoch()
		s.adapter.enter(s.epoch.Load())
		to := gaugeAt(c.ordinal)
		to.Due.State.Begins = c.begins
		err := s.give(to)
		if err != nil || a.version != c.version || a.from != c.from {
			t.Errorf("%+v: got version %d from ordinal %d, error %v", c, a.version, a.from, err)
		}
	}
}

// TestRolePrecedesSnapshot checks that a process learns its version between a Restore and a snapshot.
func TestRolePrecedesSnapshot(t *testing.T) {
	t.Parallel()
	d, attach := followerSocket(t)
	p, done := attach(appsocket.Attach{Epoch: 1, Way: app.EnginesWay, Newest: 1}), make(chan error, 1)
	go func() {
		done <- d.Install(Position{}, follower.Checkpoint{Ordinal: 100, Records: 1}, 1, 1,
			func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("")), nil })
	}()
	p.expect(t, appsocket.KindRestore)
	p.expect(t, appsocket.KindRestoreData)
	verdict := appsocket.Verdict{At: app.Position{Ordinal: 100, Index: 1}}
	if _, err := p.Write(verdict.Append(nil, appsocket.KindRestored)); err != nil || <-done != nil {
		t.Fatal("the checkpoint is not restored: ", err)
	}
	if err := d.SetVersion(1, 101); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Snapshot(1, nil); err != nil {
		t.Fatal(err)
	}
	p.expect(t, appsocket.KindRole)
	p.expect(t, appsocket.KindSnapshot)
}
