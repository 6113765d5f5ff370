package delivery

import (
	"fmt"
	"io"
	"math"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
)

// Content says which application data follows the head of a checkpoint. The values are stored in the head.
type Content uint8

// The kinds of content.
//
// With feature.CheckpointContent, the head of a checkpoint has the values from Snapshot on, and an application without
// snapshots has Recent records in its checkpoints. Replicas compare the digests of their checkpoints, so under earlier
// protocol versions these stay as release 3 writes them.
const (
	Nothing    Content = 0
	Unlabelled Content = 1 // a snapshot or a history; checkpoints made under rules 5 and earlier do not say which
	Snapshot   Content = 2 // bytes that the application's Snapshot wrote
	History    Content = 3 // all records of the stream, in the format of package history
	Recent     Content = 4 // the most recent records, in the same format
)

// Identify tells whether unlabelled data is a Snapshot or a History. sum is the digest of the stream at the checkpoint.
//
// The data is a history only if its records have that digest. The first bytes alone would not do, because clients may
// control them in a snapshot. No client can make a snapshot contain the whole stream, which includes its own update.
func Identify(data io.Reader, sum [32]byte) (Content, error) {
	source := &checkedReader{from: data}
	got, err := history.Sum(source, math.MaxUint64)
	switch {
	case source.err != nil:
		return Unlabelled, source.err
	case err == nil && got == sum:
		return History, nil
	}
	return Snapshot, nil
}

// checkedReader remembers a read error, which a parser cannot tell from data in another format.
type checkedReader struct {
	from io.Reader
	err  error
}

func (r *checkedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if err != nil && err != io.EOF { // an error that wraps io.EOF is a truncated file
		r.err = err
	}
	return n, err
}

// Content is never Unlabelled: it reads the checkpoint if the head does not say what follows it.
func (c *Checkpoint) Content() (Content, error) {
	content, release, err := c.jump().identify()
	release()
	return content, err
}

// identify is the content of the checkpoint. The checkpoint stays in its store until release is called.
func (j *jump) identify() (_ Content, release func(), err error) {
	release = func() {}
	switch {
	case j.open == nil:
		return Nothing, release, nil
	case j.content > Unlabelled:
		return j.content, release, nil
	}
	data, err := j.open()
	if err != nil {
		return Unlabelled, release, err
	}
	content, err := Identify(data, j.sum)
	return content, func() { _ = data.Close() }, err
}

// SnapshotsSince is the application version from which an application's snapshots are used.
func SnapshotsSince(a app.Application) int {
	if l, ok := a.(interface{ SnapshotsSince() int }); ok {
		return l.SnapshotsSince()
	}
	return 0
}

// WayAt is the way of an application while the cluster has an application version.
func WayAt(a app.Application, version int) app.Way {
	way := app.WayOf(a)
	if way == app.EnginesWay && version < SnapshotsSince(a) {
		return app.NoWay
	}
	return way
}

// CheckSnapshotsStay returns an error if a change of the application version would turn snapshots off.
func CheckSnapshotsStay(a app.Application, from, to int) error {
	if since := SnapshotsSince(a); from >= since && to < since {
		return fmt.Errorf("application version %d has no snapshots, and the records that it needs instead are no longer "+
			"kept; choose version %d or later", to, since)
	}
	return nil
}

// IsProcess reports whether an application is a separate process. Its way is known only once it has attached.
func IsProcess(a app.Application) bool {
	_, ok := a.(process)
	return ok
}
