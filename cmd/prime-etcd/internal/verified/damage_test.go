package verified

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

func TestDamageEndsTheCopy(t *testing.T) {
	empty, err := os.Create(filepath.Join(t.TempDir(), "segment"))
	if err != nil {
		t.Fatal(err)
	}
	defer empty.Close()
	beyondEnd, err := syscall.Mmap(int(empty.Fd()), 0, 4096, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(beyondEnd)
	for want, read := range map[string]func() error{
		"was damaged":               func() error { panic(&segments.Damage{Path: "segment"}) },
		"cannot read a mapped file": func() error { return errors.New(string(beyondEnd[:2])) },
	} {
		s := &Store{}
		s.life, s.end = context.WithCancelCause(t.Context())
		if s.store, err = store.Open(store.Options{Dir: t.TempDir(), Damaged: s.end}); err != nil {
			t.Fatal(err)
		}
		defer s.store.Close()
		if err := s.Guard(read); err != etcderrors.ErrStopped || s.Err() == nil || !strings.Contains(s.Err().Error(), want) {
			t.Errorf("the call returns %v, and the copy has ended with %v; want %q", err, s.Err(), want)
		}
	}
}
