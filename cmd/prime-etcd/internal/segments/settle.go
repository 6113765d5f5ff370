package segments

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// A disk reports a failed write only to fsync, and afterwards a mapping of the file shows wrong bytes. So a new segment
// is read from anonymous memory until its file is synced and read back. The file is then mapped at the same address,
// so that neither readers nor the writer wait for the disk.

const (
	// mostSettling is how many new segments may wait for the disk. The writer waits beyond that.
	mostSettling = 32
	// settleTime is how long the writer waits for that, and a checkpoint for one segment.
	settleTime = 10 * time.Second
)

var errSlowDisk = fmt.Errorf("the disk has synced no file for %v", settleTime)

// newSegment returns a segment of zeros in anonymous memory, or in the heap if that cannot be mapped.
func newSegment(pages int) *segment {
	s, size := &segment{pages: make([]app.Page, pages)}, pages*app.PageBytes
	memory, err := syscall.Mmap(-1, 0, size, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		s.data, s.inHeap = make([]byte, size), err
	} else {
		s.use(memory)
	}
	return s
}

// adopt gives a file to a new segment whose bytes are known to be right. It stays in memory if the disk fails.
func (f *Files) adopt(s *segment) *segment {
	id := s.name
	s.path = f.path(id, true)
	s.trust()
	select {
	case f.turns <- struct{}{}:
	case <-time.After(settleTime):
		f.mu.Lock()
		defer f.mu.Unlock()
		f.report(errSlowDisk)
		return s
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.remove(id) // it may be mapped, so it is not written over
	file, err := f.create(s)
	if err != nil || !f.keep {
		_ = vfs.Remove(f.path(id, false)) // the next start does, if this fails
	}
	if err != nil {
		<-f.turns
		f.report(err)
		return s
	}
	done := make(chan struct{})
	if f.keep {
		f.synced[id], f.settling[id] = false, done
	}
	go f.settle(s, file, done)
	return s
}

// create writes a segment's file.
func (f *Files) create(s *segment) (*os.File, error) {
	if s.inHeap != nil { // the file could not replace its memory
		return nil, s.inHeap
	}
	file, err := vfs.OpenOS(f.path(s.name, false), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if _, err := file.Write(s.data); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// settle replaces a segment's memory by its file, if the disk has all of that.
func (f *Files) settle(s *segment, file *os.File, done chan struct{}) {
	defer func() { <-f.turns }()
	defer close(done)
	defer file.Close()
	defer runtime.KeepAlive(s)
	err := f.verify(file, s.data)
	if err == nil {
		if err := fsutil.MapOver(file, s.data); err != nil { // readers may have lost the memory
			panic(fmt.Errorf("cannot map %s: %w; raise vm.max_map_count", file.Name(), err))
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.report(err); f.settling[s.name] == done {
		if delete(f.settling, s.name); err != nil {
			f.remove(s.name)
		}
	}
}

// report logs the first of a series of failures. The caller holds mu.
func (f *Files) report(err error) {
	if err != nil && !f.failing {
		f.log.Warn("cannot write keys and values to disk; keeping them in memory", "error", err)
	}
	f.failing = err != nil
}

// sync lets a segment's file outlive the process. Nothing is lost if that fails.
func (f *Files) sync(id name) {
	f.mu.Lock()
	done := f.settling[id]
	f.mu.Unlock()
	if done != nil {
		select {
		case <-done:
		case <-time.After(settleTime):
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if named, has := f.synced[id]; has && !named && f.settling[id] == nil {
		f.synced[id] = vfs.Rename(f.path(id, false), f.path(id, true)) == nil
	}
}
