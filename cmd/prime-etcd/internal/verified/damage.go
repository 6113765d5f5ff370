package verified

import (
	"errors"
	"fmt"
	"runtime/debug"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// Guard calls a function that reads the copy. If it finds a damaged or unreadable file, which etcd's interfaces can
// report only by a panic, the copy ends with that error and Guard returns ErrStopped.
func (s *Store) Guard(read func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		cause, _ := p.(error)
		if _, fault := p.(interface{ Addr() uintptr }); fault {
			cause = fmt.Errorf("cannot read a mapped file in %s: %v; check the disk, and restart the frontend", s.dir, p)
		} else if _, damage := errors.AsType[*segments.Damage](cause); !damage && p != nil {
			panic(p)
		}
		if p != nil {
			s.end(cause)
			err = etcderrors.ErrStopped
		}
	}()
	return read()
}
