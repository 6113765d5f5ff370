package verified

import etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

// Guard calls a function that reads the copy. If it finds a damaged or unreadable file, the copy ends with that error
// and Guard returns ErrStopped. Each goroutine that reads keys or values needs its own Guard.
func (s *Store) Guard(read func() error) (err error) {
	if s.store.Guard(func() { err = read() }) != nil {
		return etcderrors.ErrStopped
	}
	return err
}
