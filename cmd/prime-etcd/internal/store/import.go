package store

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"unicode/utf8"

	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

var (
	errImporting = status.Error(codes.Unavailable, "prime-etcd: nothing was written: an import is under way")
	errNotEmpty  = errors.New("the store has been written to: import into a new cluster")
	errNoImport  = errors.New("the import was given up, for another one or after a minute of silence: begin again")

	errImportedGrants = fmt.Errorf("its users together have more than %d permissions through their roles; in etcd, "+
		"revoke some or grant ranges instead of single keys, and save another snapshot", budgetUnits/permissionUnits)
)

// imported is what an import has brought so far. etcd's store sees none of it before the end.
type imported struct {
	id, last  int64
	revisions *segments.State
}

// importStep executes the beginning, a load or the end of an import. A step that fails ends it.
func (s *Store) importStep(kind byte, r *codec.Reader) (err error) {
	id, v := r.Int(), s.View()
	if kind == beginKind {
		if _, leases := v.leases.first(); v.kv.Rev() > 1 || leases > 0 || v.backend.Count(schema.AuthUsers) > 0 ||
			v.backend.Count(schema.AuthRoles) > 0 {
			return errNotEmpty
		}
		s.giveUpImport()
		s.imported = &imported{id, s.now, &segments.State{}}
		return nil
	}
	if s.imported == nil || s.imported.id != id {
		return errNoImport
	}
	if s.imported.last = s.now; kind == loadKind {
		err = s.load(r)
	} else {
		err = s.endImport(r)
	}
	if err != nil {
		s.giveUpImport()
	}
	return err
}

func (s *Store) giveUpImport() {
	s.imported = nil
	s.files.Sweep(&segments.State{})
}

func (s *Store) load(r *codec.Reader) (err error) {
	revisions := s.imported.revisions
	for r.More() {
		e := segments.DecodeEntry(r)
		switch {
		case e.Main < 2:
			return fmt.Errorf("key %.100q has the invalid revision %d", e.Key, e.Main)
		case s.CurrentVersion() == 0 && e.Size() > 2*RequestBytes:
			return fmt.Errorf("key %.100q has more than 3 MiB, the limit of store version 0; run prime change "+
				"application_version=%d, and import again", e.Key, NewestVersion)
		case len(e.Key)+len(e.Value) > MaxRequestBytes:
			return errEntrySize(e)
		}
		if revisions, err = revisions.Append(e.Owned()); err != nil {
			return err
		}
	}
	if quota := s.quota.Load(); revisions.Size() > quota {
		return fmt.Errorf("it has more than the quota of %d MiB: raise that with prime-etcd quota", quota>>20)
	}
	s.imported.revisions = revisions.Seal(s.files)
	return r.End()
}

func (s *Store) endImport(r *codec.Reader) error {
	m, revisions := decodeMetadata(r), s.imported.revisions
	if err := r.End(); err != nil {
		return err
	}
	if err := m.check(); err != nil {
		return err
	}
	if s.CurrentVersion() > 0 && expandedUnits(m.users, roleUnits(m.roles)) > budgetUnits {
		return errImportedGrants
	}
	granted := map[int64]bool{0: true}
	for i := range m.leases {
		g := &m.leases[i]
		if granted[g.id] || g.ttl > lease.MaxLeaseTTL {
			return fmt.Errorf("lease %x is none of etcd's", g.id)
		}
		g.ttl = max(g.ttl, leastTTL)
		granted[g.id], g.deadline = true, s.now+g.ttl*second
	}
	if err := revisions.Check(granted); err != nil {
		return err
	}
	m.alarms, s.imported = nil, nil // they were about other machines
	if s.CurrentVersion() == 0 {
		s.install(revisions, &m)
		return nil
	}
	s.fitRequestLimit(revisions)
	s.installCompacted(revisions, &m)
	return nil
}

func errEntrySize(e segments.Entry) error {
	return fmt.Errorf("revision %d of key %.100q has more than %d MiB, the largest request; delete the key in etcd, "+
		"compact, and save another snapshot", e.Main, e.Key, MaxRequestBytes>>20)
}

// fitRequestLimit raises the request limit, to whole mebibytes, if an imported value could not be written again.
func (s *Store) fitRequestLimit(revisions *segments.State) {
	const (
		put   = 64       // bytes of a put request besides its key and value
		spare = 64 << 10 // for a transaction around the put
	)
	largest, limits := 0, s.limits.get()
	for e := range revisions.Since(0) {
		largest = max(largest, len(e.Key)+len(e.Value))
	}
	if largest+put > limits.RequestBytes {
		s.limits.set(int64(min(((largest+spare)>>20+1)<<20, MaxRequestBytes)), int64(limits.TxnOps))
	}
}

// check refuses what etcd's packages would panic at, or take long for.
func (m *metadata) check() error {
	var users codec.Writer
	(&metadata{users: m.users, roles: m.roles}).encode(&users)
	if len(users)+64*(len(m.users)+len(m.roles)) > authBytes {
		return errAuthFull
	}
	if m.compacted < neverCompacted || m.compacted > math.MaxInt64/2 || m.authRevision > math.MaxInt64 {
		return errors.New("its revisions are none of etcd's")
	}
	for _, user := range m.users {
		if slices.ContainsFunc(user.Roles, func(role string) bool { return !utf8.ValidString(role) }) {
			return fmt.Errorf("a role of user %q is not UTF-8", user.Name)
		}
	}
	return nil
}
