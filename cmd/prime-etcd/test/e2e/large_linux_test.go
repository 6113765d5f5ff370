package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/internal/commandline"
	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

const (
	largeValue = 4 << 10 // as that of a pod
	largeBatch = 128     // puts in a transaction
)

// large is a cluster with much in its store.
type large struct {
	*testcluster.Cluster
	t      *testing.T
	ctx    context.Context
	client *clientv3.Client
	keys   int
	table  string
}

// TestLargeState says what a state of the size PRIME_ETCD_LARGE costs in time and memory; without it, a small one.
func TestLargeState(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	size, o, ctx := commandline.ByteSize(4<<20), testcluster.Options{Unserved: true}, t.Context()
	checkpoints := 4
	if text := os.Getenv("PRIME_ETCD_LARGE"); text == "" {
		t.Parallel()
		checkpoints = 1
		o.Limits = func(l *config.Limits) { l.CheckpointOrdinals = l.OrdinalWindow }
	} else if err := size.UnmarshalText([]byte(text)); err != nil {
		t.Fatal("PRIME_ETCD_LARGE:", err)
	}
	l := &large{Cluster: testcluster.Start(t, o), t: t, keys: int(size) / largeValue}
	ctx, cancel := context.WithTimeout(ctx, testcluster.Patience*time.Duration(1+size>>27))
	defer cancel()
	f, r := l.Fronts[0], l.Replica(4)
	testcluster.PrimeEtcd.Must(t, "quota", fmt.Sprint(int64(4*size)), "--dir", f.Dir)
	l.check(l.Serve(ctx, f))
	l.ctx, l.client = ctx, testcluster.Client(t, f.URL)

	l.measure("writing all, at a replica", r, func() time.Duration {
		defer l.checkpoint()
		return timed(func() { l.write(l.keys, func(i int) int { return i }) })
	})
	for i := range checkpoints {
		l.measure(fmt.Sprintf("checkpoint %d after that, each after 1 %% has changed", i+1), r, func() time.Duration {
			changed := rand.Perm(l.keys)
			l.write(l.keys/100, func(i int) int { return changed[i] })
			return l.checkpoint()
		})
	}
	for _, name := range []string{"a replica's start", "a new replica"} {
		before := must(l.Status(ctx, r.ID)).Application.Ordinal
		if r.Stop(); name == "a new replica" {
			l.empty(r.Folder)
		}
		l.measure(name, r, func() time.Duration { return timed(func() { l.again(r, before) }) })
	}
	f.Stop()
	l.measure("a new front", f.Process, func() time.Duration { return timed(func() { l.check(f.Again(ctx)) }) })
	got := must(l.client.Get(ctx, "large/", clientv3.WithPrefix(), clientv3.WithCountOnly()))
	if got.Count != int64(l.keys) {
		t.Errorf("the new front has %d of %d keys", got.Count, l.keys)
	}
	t.Logf("%d MiB in %d keys\n| | time | most memory (RSS) | most that is no file's |\n|---|--:|--:|--:|\n%s",
		size>>20, l.keys, l.table)
}

func (l *large) check(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

func timed(do func()) time.Duration {
	begun := time.Now()
	do()
	return time.Since(begun)
}

// write puts random values to so many keys.
func (l *large) write(count int, key func(int) int) {
	const writers = 4
	var all sync.WaitGroup
	errs := make([]error, writers)
	for who := range writers {
		all.Go(func() {
			random, value := rand.NewChaCha8([32]byte{byte(who), byte(count)}), make([]byte, largeValue)
			for first := who * largeBatch; first < count && errs[who] == nil; first += writers * largeBatch {
				var puts []clientv3.Op
				for i := first; i < min(first+largeBatch, count); i++ {
					must(random.Read(value))
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("large/%09d", key(i)), string(value)))
				}
				errs[who] = wait.Poll(l.ctx, func() error {
					_, err := l.client.Txn(l.ctx).Then(puts...).Commit()
					return err
				})
			}
		})
	}
	all.Wait()
	l.check(errors.Join(errs...))
}

// checkpoint makes small changes until r4 has a stable checkpoint of all that was written before, and says
// how long it took to write that.
func (l *large) checkpoint() (took time.Duration) {
	due := must(l.Status(l.ctx, 1)).Ordinal
	l.check(wait.Poll(l.ctx, func() error {
		for range 32 {
			if _, err := l.client.Put(l.ctx, "small", ""); err != nil {
				return err
			}
		}
		s, err := l.Status(l.ctx, 4)
		took = time.Duration(s.Checkpoints.LastMS) * time.Millisecond
		if err == nil && min(s.Checkpoints.Last, s.Checkpoints.Stable) < due {
			err = fmt.Errorf("no checkpoint since ordinal %d: %+v", due, s.Checkpoints)
		}
		return err
	}))
	return took
}

// empty leaves a replica nothing but its settings and keys, as a new disk does.
func (l *large) empty(dir string) {
	for _, entry := range must(os.ReadDir(dir)) {
		if kind := filepath.Ext(entry.Name()); kind != ".toml" && kind != ".key" {
			l.check(os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
	}
}

// again starts a replica, and waits until its store has come to an ordinal, and then takes a write. The status names a
// checkpoint's ordinal already while that is being restored.
func (l *large) again(r testcluster.Process, ordinal uint64) {
	l.check(r.Again(l.ctx))
	l.reach(r, ordinal)
	ordinal = must(l.Status(l.ctx, 1)).Ordinal
	l.check(wait.Poll(l.ctx, func() error {
		_, err := l.client.Put(l.ctx, "small", "")
		return err
	}))
	l.reach(r, ordinal+1)
}

func (l *large) reach(r testcluster.Process, ordinal uint64) {
	l.check(wait.Poll(l.ctx, func() error {
		s, err := l.Status(l.ctx, r.ID)
		if err == nil && s.Application.Ordinal < ordinal {
			err = fmt.Errorf("%s is %s, at ordinal %d of %d", r.Name(), s.State, s.Application.Ordinal, ordinal)
		}
		return err
	}))
}

// measure adds a row to the table: how long something took, and the most memory that a process was seen with meanwhile.
func (l *large) measure(name string, p testcluster.Process, do func() time.Duration) {
	var all, own int64
	look := func() error {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Pid())) // it may not run yet
		all, own = max(all, kibibytes(string(text), "VmRSS:")), max(own, kibibytes(string(text), "RssAnon:"))
		return errors.New("there may be more")
	}
	ctx, done := context.WithCancel(l.ctx)
	defer done()
	var looking sync.WaitGroup
	looking.Go(func() { _ = wait.Poll(ctx, look) })
	took := do()
	done()
	looking.Wait()
	_ = look()
	l.table += fmt.Sprintf("| %s | %.2f s | %d MiB | %d MiB |\n", name, took.Seconds(), all>>10, own>>10)
}

// kibibytes is a field of /proc/PID/status; 0 if it is not there.
func kibibytes(status, field string) (n int64) {
	_, rest, _ := strings.Cut(status, field)
	_, _ = fmt.Sscan(rest, &n)
	return n
}
