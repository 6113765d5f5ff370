package inject

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/storage/file"
)

// slowDisk is the machine's disk, or one that takes longer to make something durable. It can be changed at any time.
type slowDisk struct {
	file.System
	takes atomic.Int64 // a sync, at least, in nanoseconds
}

// slow sets how long a sync takes at least; 0: as long as it does.
func (d *slowDisk) slow(text string) error {
	takes, err := time.ParseDuration(text)
	if err != nil || takes < 0 {
		return fmt.Errorf("%q is not a valid disk latency", text)
	}
	d.takes.Store(int64(takes))
	return nil
}

// Create implements file.Disk.
func (d *slowDisk) Create(path string) (file.File, error) { return d.opened(d.System.Create(path)) }

// Open implements file.Disk.
func (d *slowDisk) Open(path string) (file.File, error) { return d.opened(d.System.Open(path)) }

func (d *slowDisk) opened(f file.File, err error) (file.File, error) {
	if err != nil {
		return nil, err
	}
	return slowFile{f.(file.LargeFile), d}, nil
}

// slowFile is a file on a slowDisk.
type slowFile struct {
	file.LargeFile // the history of an application without snapshots needs random access
	disk           *slowDisk
}

// Sync implements file.File.
func (f slowFile) Sync() error {
	done := time.Now().Add(time.Duration(f.disk.takes.Load()))
	err := f.LargeFile.Sync()
	time.Sleep(time.Until(done))
	return err
}
