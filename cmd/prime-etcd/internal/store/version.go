package store

import (
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// NewestVersion is the newest store version that this build executes, and the version of new clusters. A released
// version never changes: TestRecordedHistories pins each (docs/adr/0052-etcd.md).
const NewestVersion = 3

// ErrVersion is the outcome of a request that exists only from version 1 on, in a cluster at version 0.
var ErrVersion = status.Errorf(codes.FailedPrecondition, "prime-etcd: this request needs store version 1; upgrade all "+
	"replicas and frontends, then run prime change application_version=%d", NewestVersion)

var _ app.Versioned = (*Store)(nil)

// Request kinds from version 1 on.
const (
	limitsKind   = endKind + 1 + iota // user, request bytes, transaction operations
	expireKind                        // any number of: lease, deadline
	tokensKind                        // wall clock, uses of tokens
	frontendKind                      // running; if so: name, host, URLs, and from version 2 on optionally a key
	raiseKind                         // mode, forced epoch, wall clock; for raiseUnlessSince also a time
)

// handler returns the function that executes a request kind of version 1, or nil for any other kind. A handler must
// call End on its reader, and refuse the request if that fails, before it changes anything.
func (s *Store) handler(kind byte) func(call, *codec.Reader) Outcome {
	switch kind {
	case limitsKind:
		return s.setLimits
	case expireKind:
		return s.expireEarly
	case tokensKind:
		return s.extendTokens
	case frontendKind:
		return s.announce
	case raiseKind:
		return s.raise
	}
	return nil
}

// section is a part of the state that exists from version 1 on. All methods are called with Store.mu held.
type section interface {
	// encode writes the section into a snapshot. Equal states must give equal bytes.
	encode(*codec.Writer)
	// decode replaces the section by what encode wrote. The keys and values have been restored before.
	decode(*codec.Reader)
	// reset returns the section to its initial state, which it keeps during version 0.
	reset()
}

// sections lists the sections in the order of the snapshot.
func (s *Store) sections() []section {
	return []section{
		&s.compactor, // first: see trailer.compacting
		&s.limits,
		&s.tokens,
		&s.frontends,
		&s.origin,
	}
}

// NewestVersion implements app.Versioned.
func (*Store) NewestVersion() int { return NewestVersion }

// Version implements app.Versioned. A return to an earlier version discards the state that only later ones have.
func (s *Store) Version(version int, from uint64) error {
	if err := checkVersion(int64(version)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	previous := int(s.version.Swap(int64(version)))
	if previous == version {
		return nil
	}
	s.o.Log.Info("store version changed", "version", version, "from_ordinal", from)
	if version < 3 {
		s.lastRaise.Store(0)
		s.View().leases.allowRenewals()
	}
	if version < 2 && s.authDisabled.Swap(0) > 0 {
		s.NotifyRights()
	}
	if version == 0 {
		s.compactor.finish()
		s.resetSections()
	}
	return nil
}

// CurrentVersion is the version under which the store executed its last record.
func (s *Store) CurrentVersion() int { return int(s.version.Load()) }

func checkVersion(version int64) error {
	if version < 0 || version > NewestVersion {
		return fmt.Errorf("store version %d is unknown: this prime-etcd supports versions up to %d; install a newer one",
			version, NewestVersion)
	}
	return nil
}

func (s *Store) resetSections() {
	for _, section := range s.sections() {
		section.reset()
	}
}

// trailer is the end of a snapshot: the version and its sections. Version 0 has none.
type trailer struct {
	version      int64
	sections     [][]byte
	authDisabled int64          // from version 2 on
	lastRaise    int64          // from version 3 on
	unrenewable  map[int64]bool // likewise
}

// compacting reports whether the snapshot was taken during a compaction.
func (t trailer) compacting() bool { return len(t.sections) > 0 && len(t.sections[0]) > 0 }

func (s *Store) encodeTrailer(w *codec.Writer) {
	if s.CurrentVersion() == 0 {
		return
	}
	w.Int(s.version.Load())
	for _, section := range s.sections() {
		var encoded codec.Writer
		section.encode(&encoded)
		w.Bytes(encoded)
	}
	if s.CurrentVersion() >= 2 {
		w.Int(s.authDisabled.Load())
	}
	if s.CurrentVersion() >= 3 {
		w.Int(s.lastRaise.Load())
		encodeUnrenewable(w, s.View().leases.grants())
	}
}

// decodeTrailer reads the rest of a snapshot.
func (s *Store) decodeTrailer(r *codec.Reader) (t trailer, err error) {
	if !r.More() {
		return t, r.End()
	}
	t.version = r.Int()
	if err := checkVersion(t.version); err != nil {
		return t, err
	}
	for range s.sections() {
		t.sections = append(t.sections, r.Bytes())
	}
	if t.version >= 2 {
		t.authDisabled = r.Int()
	}
	if t.version >= 3 {
		t.lastRaise, t.unrenewable = r.Int(), decodeUnrenewable(r)
	}
	return t, r.End()
}

func (s *Store) restoreTrailer(t trailer) error {
	if s.version.Store(t.version); t.version == 0 {
		s.resetSections()
		return nil
	}
	for i, section := range s.sections() {
		r := codec.NewReader(t.sections[i])
		if section.decode(r); r.End() != nil {
			return fmt.Errorf("snapshot of the store: section %d: %w", i, r.End())
		}
	}
	return nil
}
