package delivery

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/guard"
)

// twoFormats restores the snapshots of versions 0 and 1, and writes those of its current version.
type twoFormats struct {
	app.Func
	newest, version int
}

func (a *twoFormats) NewestVersion() int                  { return a.newest }
func (a *twoFormats) Version(version int, _ uint64) error { a.version = version; return nil }

func (a *twoFormats) Snapshot() (app.Snapshot, error) {
	return app.Bytes([]byte([]string{"state", "state and a new field"}[a.version])), nil
}

func (*twoFormats) Restore(from io.Reader) error {
	_, err := io.Copy(io.Discard, from)
	return err
}

// Releases up to 1.8.0 could lower the version, so an epoch of version 0 may begin with a snapshot of version 1.
func TestCheckpointOfLoweredVersion(t *testing.T) {
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("state and a new field")), nil }
	for _, c := range []struct {
		newest int
		inside bool
		want   error
	}{{1, false, nil}, {1, true, guard.ErrDiffers}, {0, false, guard.ErrDiffers}} {
		at := follower.Checkpoint{Ordinal: 5, Records: 1, Snapshot: true, Inside: c.inside}
		err := followerOf(t, &twoFormats{newest: c.newest}).Install(Position{}, at, 3, 0, open)
		if !errors.Is(err, c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
