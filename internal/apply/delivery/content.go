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
	reading := &call{clock: &ManualClock{}}
	got, err := history.Sum(watchedReader{io.NopCloser(data), reading}, math.MaxUint64)
	switch unread := reading.unread.Load(); {
	case unread != nil:
		return Unlabelled, *unread
	case err == nil && got == sum:
		return History, nil
	}
	return Snapshot, nil
}

// Content is never Unlabelled: it reads the checkpoint if the head does not say what follows it.
func (c *Checkpoint) Content() (Content, error) {
	to := c.jump()
	err := to.identify()
	return to.content, err
}

// identify determines the content of the checkpoint.
func (c *jump) identify() error {
	if c.open == nil {
		c.content = Nothing
	}
	if c.open == nil || c.content > Unlabelled {
		return nil
	}
	data, err := c.open()
	if err != nil {
		return err
	}
	defer func() { _ = data.Close() }()
	c.content, err = Identify(data, c.sum)
	return err
}

// SnapshotsSince is the application version from which an application's snapshots are used.
func SnapshotsSince(a app.Application) int {
	if l, ok := a.(interface{ SnapshotsSince() int }); ok {
		return l.SnapshotsSince()
	}
	return 0
}

// WayAt is the way of an application while the cluster has an application version.
func WayAt(a app.Application, version int) app.Way { return NewAdapter(a).kind.way(version) }

// Outlives reports whether an application that restarts can get its state without replaying every record, at an
// application version. A separate process counts as able to: it may keep its state itself.
func Outlives(a app.Application, version int) bool {
	return IsProcess(a) || WayAt(a, version) != app.NoWay
}

// CheckVersion returns an error if an application does not support a version. A separate process declares its versions
// when it attaches, and is checked only if asked is set.
func CheckVersion(a app.Application, version int, asked bool) error {
	newest := 0
	if v, ok := a.(app.Versioned); ok {
		newest = v.NewestVersion()
	}
	if version > newest && (asked || !IsProcess(a)) {
		return fmt.Errorf("its application supports versions up to %d, not version %d: install the new application first",
			newest, version)
	}
	return nil
}

// IsProcess reports whether an application is a separate process. Its way is known only once it has attached.
func IsProcess(a app.Application) bool { _, ok := a.(socket); return ok }
