package appsocket

import (
	"fmt"

	"github.com/primebft/prime/app"
)

var _ app.Versioned = (*Server)(nil)

// NewestVersion implements app.Versioned: what the process said that attached last.
func (s *Server) NewestVersion() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newest
}

// Version implements app.Versioned. Whatever process is attached when the next records come is told, or refused if it
// does not know the version: another one may.
func (s *Server) Version(version int, _ uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version, s.hasRole = version, true
	return nil
}

// act appends as which version of itself the process has to act from a record on, if it does not know. The caller holds
// the server's lock.
func (o *owner) act(buf []byte, next *app.Record) ([]byte, error) {
	s := o.server
	if s.version > o.newest {
		return buf, &Refused{Code: Older, At: s.last, Text: fmt.Sprintf("the cluster runs version %d of the application, "+
			"but this process supports versions up to %d: start a newer one", s.version, o.newest)}
	}
	if o.newest == 0 || o.acts == s.version+1 {
		return buf, nil
	}
	o.acts = s.version + 1
	return Role{uint32(s.version), next.Ordinal}.Append(buf), nil
}

// Govern sets the application version of the running epoch, the check that a process must pass to attach, and the test
// for a stored state that must be replaced. Both functions may be nil; they are called under the server's lock.
func (s *Server) Govern(version int, admits func(way app.Way, since int) error,
	discarded func(way app.Way, epoch uint32, ordinal uint64, condemned bool) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running, s.admits, s.discarded = version, admits, discarded
	if s.declared != nil {
		s.way = s.declared.wayAt(version)
	}
	if s.last.Less(s.skip) && s.distrust(s.way, s.declared.Epoch, s.skip) { // it has attached before this epoch began
		s.wake()
	}
}

// Declared reports whether Way is known: a process has attached that knows the version of the running epoch.
func (s *Server) Declared() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.declared != nil && s.newest >= s.running
}

// SnapshotsSince is that of app.LateSnapshotter, as the process that attached last has declared it.
func (s *Server) SnapshotsSince() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.declared == nil {
		return 0
	}
	return int(s.declared.Since)
}

// wayAt is the way of the process while the cluster has an application version.
func (a *Attach) wayAt(version int) app.Way {
	if version < int(a.Since) {
		return app.NoWay
	}
	return a.Way
}
