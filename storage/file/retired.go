package file

import (
	"errors"
	"fmt"
	"io/fs"
)

// mostRetired is how many segments are kept that have been dropped. A busy log drops about as many at once when it
// is shortened, and needs them before that happens again. To fill new ones with zeros is to write everything twice.
const mostRetired = 8

// Drop implements storage.Log. The files of what is dropped stay for a while, as the beginning of the log: whoever
// opens it finds them in order.
func (l *Log) Drop(below uint64) error {
	l.mu.Lock()
	// A segment whose first commit failed has no record: the last one is in the segment before.
	for len(l.segments) > 1 && l.segments[1].first <= min(below, l.next-1) {
		l.bytes -= l.segments[0].bytes
		l.retired = append(l.retired, l.segments[0])
		l.segments = l.segments[1:]
	}
	l.mu.Unlock()
	return l.thin(l.keeps())
}

// thin removes retired segments until so many are left.
func (l *Log) thin(left int) error {
	l.retiring <- struct{}{}
	defer func() { <-l.retiring }()
	for {
		gone, ok := l.oldest(left)
		if !ok {
			return nil
		}
		if err := l.discard(gone); err != nil {
			return err
		}
	}
}

// keeps is how many retired segments are kept: none if nothing may be written over them.
func (l *Log) keeps() int {
	switch most := l.opts.MaxBytes / 8 / l.opts.SegmentBytes; {
	case l.opts.Prepare == nil || l.opts.Salt == 0:
		return 0
	case l.opts.MaxBytes > 0 && most < mostRetired:
		return int(most)
	}
	return mostRetired
}

// oldest is the oldest retired segment, if there are more than so many.
func (l *Log) oldest(more int) (segment, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.retired) <= more {
		return segment{}, false
	}
	return l.retired[0], true
}

// discard removes the oldest retired segment, durably, so that a crash leaves no hole.
func (l *Log) discard(s segment) error {
	// It may be gone already: an earlier call failed after that.
	if err := l.disk.Remove(s.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("log: %w", err)
	}
	if err := l.disk.SyncDir(l.dir); err != nil {
		return fmt.Errorf("log: %w", err)
	}
	l.forget()
	return nil
}

// forget takes the oldest out of the retired segments.
func (l *Log) forget() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.retired = l.retired[1:]
}

// largeCommit is the mean size of commits from which new segments are not filled with zeros. The first write to a block
// that is only allocated makes the sync update the file's metadata, which costs about as much as writing so many zeros.
const largeCommit = 64 << 10

// reserve makes a segment ready, if segments are, and reports whether there is one. Without fill, a new file is only
// allocated. It reads as zeros too, so recovery treats both alike.
func (l *Log) reserve(fill bool) bool {
	if l.opts.Prepare == nil {
		return false
	}
	recycled, err := l.recycle()
	if err == nil && !recycled && (fill || !l.allocate()) {
		err = l.disk.Reserve(l.sparePath(), l.opts.SegmentBytes)
	}
	if err != nil {
		_ = l.disk.Remove(l.sparePath()) // what there is of it takes room from others; a start removes it, too
		return false
	}
	return true
}

// allocate creates the next segment without writing to it, and reports whether it could.
func (l *Log) allocate() bool {
	f, err := l.disk.Create(l.sparePath())
	if err != nil {
		return false
	}
	large, ok := f.(LargeFile)
	ok = ok && large.Allocate(l.opts.SegmentBytes) == nil && f.Sync() == nil
	return f.Close() == nil && ok
}

// recycle makes the oldest retired segment the next one. It has lost its name for good before anything is written to
// it, and ends where the new one is full at the earliest, so that no full segment ends with old records.
func (l *Log) recycle() (bool, error) {
	l.retiring <- struct{}{}
	defer func() { <-l.retiring }()
	s, ok := l.oldest(0)
	if !ok || s.bytes < l.opts.SegmentBytes || l.disk.Rename(s.path, l.sparePath()) != nil {
		return false, nil
	}
	// Until this sync succeeds, a power loss can bring the old name back: the file must stay whole, and retired.
	if err := l.disk.SyncDir(l.dir); err != nil {
		return false, err
	}
	l.forget()
	return true, l.disk.Cut(l.sparePath(), l.opts.SegmentBytes)
}
