package remote

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
)

// The goroutine that calls the application also reads the replica's requests for pieces of a snapshot. If a call waits
// for the snapshot's Release, as a write to bbolt may, the snapshot must end without those requests. Its remaining
// pieces then go to a temporary file, and are sent from there.

// stallTime is how long a call of the application may block before that happens.
const stallTime = time.Second

// watch times a call of the application, until stop is called. t may be nil.
func (t *writing) watch() (stop func() bool) {
	if t == nil {
		return func() bool { return false }
	}
	return time.AfterFunc(stallTime, func() {
		chans.Wake(t.yielded)
	}).Stop
}

// pass sends a full piece, or appends it to the spool.
func (t *writing) pass(piece []byte) (err error) {
	if t.spool == nil {
		select {
		case <-t.more:
			return t.sendNow(appsocket.Done, piece)
		case <-t.end:
			return errEnough
		case <-t.yielded:
		}
		t.log.Warn("the application blocks during a snapshot; buffering the rest in a file", "directory", os.TempDir())
		if t.spool, err = vfs.CreateTemp("", "prime-snapshot-"); err == nil {
			err = vfs.Remove(t.spool.Name())
		}
	}
	if err == nil {
		_, err = t.spool.Write(piece)
	}
	if err != nil {
		return fmt.Errorf("cannot buffer the snapshot while the application blocks: %w; set TMPDIR to a directory with "+
			"space for it", err)
	}
	if chans.Closed(t.end) {
		return errEnough
	}
	return nil
}

// sendSpool sends the pieces of the spool.
func (t *writing) sendSpool() error {
	_, err := t.spool.Seek(0, io.SeekStart)
	for piece := make([]byte, appsocket.MaxPiece); err == nil; {
		if _, err = io.ReadFull(t.spool, piece); err == nil {
			err = t.send(appsocket.Done, piece)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
