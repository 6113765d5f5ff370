package apptest

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/app"
)

// maxCopy is the size of the largest directory that the checker copies to simulate a crash.
const maxCopy = 64 << 20

// position returns the position of an app.Database after n records. Like a replica's, it is opaque and binary.
func (s *session) position(n int) []byte {
	sum := sha512.Sum512(fmt.Append(nil, n, s.otherPositions))
	return append(sum[:], sum[:]...)
}

// store stores a position without records.
func (s *session) store(a *instance, position []byte) {
	s.call("Apply with an empty batch", func() error {
		_, err := a.db.Apply(nil, bytes.Clone(position))
		return err
	})
	s.checkPosition(a, position, "after Apply with an empty batch")
}

// clear invalidates the position and clears the database, as a replica does.
func (s *session) clear(a *instance) {
	s.store(a, []byte{0})
	s.call("Clear", a.db.Clear)
}

func (s *session) checkPosition(a *instance, want []byte, when string) {
	var got []byte
	s.call("Position", func() (err error) {
		got, err = a.db.Position()
		return err
	})
	if !bytes.Equal(got, want) {
		s.fail(StoredPosition, "Position %s returned %d bytes that are not the %d of the last Apply", when, len(got),
			len(want))
	}
}

// checkLastRecord checks the position of an app.Resumer that has n records.
func (s *session) checkLastRecord(a *instance, n int, when string) {
	s.call("LastRecord", func() error {
		epoch, at, err := a.Application.(app.Resumer).LastRecord()
		if want := s.in.entries[n-1]; err == nil && (at != want.Position() || epoch != 0 && epoch != want.Epoch) {
			s.fail(StoredPosition, "LastRecord %s returned %s of epoch %d instead of %s of epoch %d; no-ops count, too", when,
				at, epoch, want.Position(), want.Epoch)
		}
		return err
	})
}

// reopenMode says how a database or an app.Resumer is restarted at each checkpoint.
type reopenMode int

const (
	noReopen   reopenMode = iota
	afterClose            // with its files as Close has left them
	afterKill             // with its files as they were before Close
)

// restart reopens a database after n records as the variation demands, and returns the instance that continues.
func (s *session) restart(a *instance, n int) *instance {
	if s.reopen == noReopen || n == 0 {
		return a
	}
	if a.db == nil {
		s.checkLastRecord(a, n, "after Deliver")
	}
	saved, killed := a.dir+".killed", false
	if s.reopen == afterKill {
		s.pause(0) // no goroutine of the application changes files during the copy
		if err := copyFiles(saved, a.dir); err != nil {
			s.skip(fmt.Sprint("a restart without Close: cannot copy the directory: ", err))
		} else {
			killed = true
		}
	}
	if s.close(a); killed {
		s.call("removing the directory", func() error { return os.RemoveAll(a.dir) })
		s.call("renaming the directory", func() error { return os.Rename(saved, a.dir) })
	}
	a = s.open(a.id)
	if a.db == nil {
		s.checkLastRecord(a, n, "after a restart")
	} else {
		s.checkPosition(a, s.position(n), "after a restart")
	}
	return a
}

// copyFiles copies a directory that has at most maxCopy bytes.
func copyFiles(to, from string) error {
	var size int64
	err := filepath.WalkDir(from, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if size += info.Size(); size > maxCopy {
			return fmt.Errorf("it has more than %d MiB", maxCopy>>20)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return os.CopyFS(to, os.DirFS(from))
}
