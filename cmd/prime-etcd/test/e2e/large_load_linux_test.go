package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestLargeStateUnderLoad: a wiped replica and a new frontend need one transfer each, while a steady load replaces the
// history. It needs PRIME_ETCD_LARGE.
func TestLargeStateUnderLoad(t *testing.T) {
	var size commandline.ByteSize
	if size.UnmarshalText([]byte(os.Getenv("PRIME_ETCD_LARGE"))) != nil || size == 0 {
		t.Skip("long test: make etcd-large runs it")
	}
	l := &large{t: t, keys: int(size) / largeValue, Cluster: testcluster.Start(t, testcluster.Options{Fronts: 2,
		Unserved: true, Limits: func(l *config.Limits) { l.History, l.CheckpointOrdinals = 256, 512 }})}
	ctx, cancel := context.WithTimeout(t.Context(), testcluster.Patience*time.Duration(1+size>>27))
	var load sync.WaitGroup
	defer load.Wait()
	defer cancel()
	f, r := l.Fronts[0], l.Replica(4)
	testcluster.PrimeEtcd.Must(t, "quota", fmt.Sprint(int64(4*size)), "--dir", f.Dir)
	l.check(l.Serve(ctx, f))
	l.ctx, l.client = ctx, testcluster.Client(t, f.URL)
	l.write(l.keys, func(i int) int { return i })
	l.checkpoint()
	load.Go(func() {
		value := string(make([]byte, largeValue))
		for tick := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-tick {
			_, _ = l.client.Put(ctx, fmt.Sprintf("large/%09d", rand.N(l.keys)), value) // it may fail during a change
		}
	})
	ordinal := func() uint64 { return must(l.Status(ctx, 1)).Ordinal }

	r.Stop()
	l.empty(r.Folder)
	from := ordinal()
	took := timed(func() {
		l.again(r, from)
		l.check(wait.Poll(ctx, func() error {
			if s, err := l.Status(ctx, r.ID); err != nil || s.Application.Ordinal+16 < ordinal() {
				return fmt.Errorf("r4 has not rejoined: %v", err)
			}
			return nil
		}))
	})
	fetched, state := must(l.Status(ctx, r.ID)).Checkpoints.Fetched, must(l.Status(ctx, 1)).Checkpoints.Bytes
	t.Logf("replica: %v and %d ordinals, %d of %d MiB fetched", took, ordinal()-from, fetched>>20, state>>20)
	if fetched > state+state/4 {
		t.Error("the replica has needed more than one transfer")
	}

	second, from := l.Fronts[1], ordinal()
	took = timed(func() {
		l.check(l.Serve(ctx, second))
		must(testcluster.Client(t, second.URL).Get(ctx, "small"))
	})
	log := string(must(os.ReadFile(filepath.Join(second.Dir, procs.LogFile))))
	transfers := strings.Count(log, "resumes from a checkpoint")
	if t.Logf("frontend: %v and %d ordinals, %d transfers", took, ordinal()-from, transfers); transfers != 1 {
		t.Errorf("want one transfer:\n%s", log)
	}
}
