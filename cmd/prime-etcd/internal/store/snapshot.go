package store

import (
	"bytes"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// snapshot is the state at one moment.
type snapshot struct {
	revisions *segments.State // during an import, what has come of it: the store itself has none then
	besides   codec.Writer
	store     *Store
}

func (s *snapshot) WriteTo(w io.Writer) (written int64, err error) {
	err = s.store.guardCall(func() (err error) {
		written, err = s.revisions.Write(w, s.besides, s.store.files)
		return err
	})
	return written, err
}

func (s *snapshot) Release() {}

// metadata is that of the view. Nobody may write meanwhile.
func (v *View) metadata() (metadata, error) {
	m, err := readMetadata(v.backend)
	m.leases = v.leases.grants()
	return m, err
}

// Snapshot implements app.Snapshotter. It copies no revision.
func (s *Store) Snapshot() (app.Snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := &snapshot{revisions: s.View().backend.Revisions(), store: s}
	m, err := s.View().metadata()
	if err != nil {
		return nil, err
	}
	w := &taken.besides
	m.encode(w)
	w.Int(s.now)
	w.Int(s.quota.Load())
	w.Count(len(s.parts))
	for _, p := range s.parts {
		w.Bytes(p.front[:])
		w.Int(p.id)
		w.Int(p.length)
		w.Int(p.last)
		w.Bytes(p.bytes)
	}
	if w.Bool(s.imported != nil); s.imported != nil {
		w.Int(s.imported.id)
		w.Int(s.imported.last)
		taken.revisions = s.imported.revisions
	}
	s.encodeTrailer(w)
	return taken, nil
}

// Restore implements app.Snapshotter.
func (s *Store) Restore(from io.Reader) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.guardCall(func() error { return s.restore(from) })
}

func (s *Store) restore(from io.Reader) error {
	revisions, besides, err := s.View().backend.Revisions().Read(from, s.files)
	if err != nil {
		return fmt.Errorf("snapshot of the store: %w", err)
	}
	r := codec.NewReader(besides)
	m, now, quota := decodeMetadata(r), r.Int(), r.Int()
	var parts []*partial
	for range r.Count() {
		p := &partial{}
		copy(p.front[:], r.Bytes())
		p.id, p.length, p.last, p.bytes = r.Int(), r.Int(), r.Int(), bytes.Clone(r.Bytes())
		parts = append(parts, p)
	}
	var under *imported
	if r.Bool() {
		under = &imported{id: r.Int(), last: r.Int(), revisions: revisions}
	}
	t, err := s.decodeTrailer(r)
	if err != nil {
		return fmt.Errorf("snapshot of the store: %w", err)
	}
	s.files.Sweep(revisions)
	if s.now, s.parts, s.imported = now, parts, under; under != nil {
		revisions = &segments.State{}
	}
	s.time.Store(now)
	s.quota.Store(quota)
	s.authDisabled.Store(t.authDisabled) // before the new view can be read with a token that has ended
	s.lastRaise.Store(t.lastRaise)
	for i := range m.leases {
		m.leases[i].unrenewable = t.unrenewable[m.leases[i].id]
	}
	m.compacting = t.compacting()
	s.install(revisions, &m)
	return s.restoreTrailer(t)
}
