package pauses

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/sys/vfs"
)

// copyReplicas stops all replicas for a moment, and returns the function that returns them to their files of then.
func (s *site) copyReplicas() (restore func()) {
	restart := func(between func()) {
		for i := range s.replicas {
			s.replicas[i].stop()
		}
		between()
		for i := range s.replicas {
			s.start(&s.replicas[i])
		}
		s.awaitReplicas()
	}
	files := map[string][]byte{}
	restart(func() {
		for _, path := range s.disk.Files() {
			if strings.HasPrefix(path, s.manager.Dir) {
				files[path] = s.disk.Bytes(path)
			}
		}
	})
	return func() {
		restart(func() {
			s.check(vfs.RemoveAll(s.manager.Dir))
			for path, data := range files {
				s.check(errors.Join(vfs.MkdirAll(filepath.Dir(path), 0o700), vfs.WriteFile(path, data, 0o600)))
			}
		})
	}
}

// All replicas return to copies. Two frontends have seen later revisions, and start one after the other.
func TestRestoredCopiesRaiseTheRevisionOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for _, version := range []int{2, store.NewestVersion} {
		t.Run(fmt.Sprint("version ", version), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				<-time.After(30 * 365 * 24 * time.Hour) // virtual time starts in 2000, which replicas take for a wrong clock
				s := newSiteWith(t, time.Millisecond)
				s.change(config.Edits{Settings: []string{fmt.Sprint("rules=", config.NewestRules),
					fmt.Sprint("application_version=", version)}})
				s.awaitReplicas()
				s.restoreCopies(version)
			})
		})
	}
}

func (s *site) restoreCopies(version int) {
	first, second := &s.fronts[0], &s.fronts[1]
	for i, f := range []*frontend{first, second} {
		f.stop()
		f.dataDir = fmt.Sprint(root, "/front", i)
		s.serve(f)
	}
	etcd := s.client(*first)
	put := func(key string) int64 {
		r, err := etcd.Put(s.ctx, key, "")
		s.check(err)
		return r.Header.Revision
	}
	session, err := etcd.Grant(s.ctx, 300)
	s.check(err)
	restore := s.copyReplicas()
	put("lost")
	seen := put("lost")
	if seen != 3 {
		s.t.Fatalf("a restart of all replicas has led to revision %d", seen)
	}
	s.check(second.store.Barrier(s.ctx))
	first.stop()
	second.stop()
	restore()

	s.serve(first)
	etcd = s.client(*first)
	if _, err := etcd.Get(s.ctx, "lost", clientv3.WithRev(seen+1)); !errors.Is(err, rpctypes.ErrCompacted) {
		s.t.Errorf("the revision at which a watcher resumes is not compacted: %v", err)
	}
	if _, err := etcd.KeepAliveOnce(s.ctx, session.ID); errors.Is(err, rpctypes.ErrLeaseNotFound) != (version >= 3) {
		s.t.Errorf("the renewal of a restored lease: %v", err)
	}
	session, err = etcd.Grant(s.ctx, 300)
	s.check(err)
	before := put("new")
	for _, wantRollback := range []bool{true, false} {
		s.serve(second)
		if lost := second.store.Status().Rollback; (lost != nil) != wantRollback {
			s.t.Errorf("the second frontend reports the rollback %+v, want one: %t", lost, wantRollback)
		}
		second.stop()
	}
	if _, err := etcd.KeepAliveOnce(s.ctx, session.ID); err != nil || put("new") != before+1 {
		s.t.Errorf("the second frontend has raised the revision again; the renewal of a new lease: %v", err)
	}
}

// Store version 0 cannot raise the revision. The frontend refuses to serve, and each remedy that it names works.
func TestRestoredCopiesInVersion0(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	synctest.Test(t, func(t *testing.T) {
		<-time.After(30 * 365 * 24 * time.Hour) // as above
		s := newSiteAtVersion(t, 0, time.Millisecond)
		first, second := &s.fronts[0], &s.fronts[1]
		restore := s.copyReplicas()
		for i, f := range []*frontend{first, second} {
			f.stop()
			f.dataDir = fmt.Sprint(root, "/front", i)
			s.serve(f)
			_, err := s.client(*f).Put(s.ctx, "lost", "")
			s.check(err)
			f.stop()
		}
		restore()
		catchUp := func(keep uint32) error {
			state, err := verified.Start(follow.Config{Cluster: s.cluster, Key: first.key, Dir: t.TempDir(),
				DataDir: first.dataDir})
			s.check(err)
			state.KeepRevisions(keep)
			return errors.Join(state.Barrier(s.ctx), state.Close())
		}
		for range 2 {
			if err := catchUp(0); err == nil || !strings.Contains(err.Error(), "upgrade all replicas and frontends") {
				t.Fatalf("the frontend starts with: %v", err)
			}
		}
		s.check(catchUp(math.MaxUint32)) // bump-revision --skip
		s.check(catchUp(0))

		s.change(config.Edits{Settings: []string{fmt.Sprint("application_version=", store.NewestVersion)}})
		s.awaitReplicas()
		if s.serve(second); second.store.View().KV.FirstRev() <= 3 {
			t.Error("the revision was not raised after the switch")
		}
	})
}
