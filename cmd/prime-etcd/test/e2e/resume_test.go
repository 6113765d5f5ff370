package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

// frontendMetric reads one metric of a frontend.
func frontendMetric(f *testcluster.Front, name string) int64 {
	answer := must(http.Get(f.URL + "/metrics"))
	defer answer.Body.Close()
	value := regexp.MustCompile(`(?m)^` + name + ` (.+)$`).FindSubmatch(must(io.ReadAll(answer.Body)))[1]
	return int64(must(strconv.ParseFloat(string(value), 64)))
}

// TestFrontendResumes counts the bytes that a frontend with a data directory fetches after it was killed. With
// PRIME_ETCD_KEYS=1000000, it measures that at the default limits.
func TestFrontendResumes(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	o := testcluster.Options{Fronts: 2, Unserved: true}
	keys, _ := strconv.Atoi(os.Getenv("PRIME_ETCD_KEYS"))
	if keys == 0 {
		keys, o.Limits = 24_000, func(l *config.Limits) { l.CheckpointBytes = 1 << 20 }
	}
	c, ctx := testcluster.Start(t, o), t.Context()
	writer, f := c.Fronts[0], c.Fronts[1]
	check(t, errors.Join(c.Serve(ctx, writer), c.Serve(ctx, f, "--data-dir", t.TempDir())))
	etcd, value := testcluster.Client(t, writer.URL), strings.Repeat("v", 256)
	put := func(from, to int) {
		for ; from < to; from += 500 {
			var nested []clientv3.Op
			for group := range 10 {
				var puts []clientv3.Op
				for i := range 50 {
					puts = append(puts, clientv3.OpPut(fmt.Sprintf("k%08d", from+50*group+i), value))
				}
				nested = append(nested, clientv3.OpTxn(nil, puts, nil))
			}
			must(etcd.Txn(ctx).Then(nested...).Commit())
		}
	}
	put(0, keys)
	check(t, wait.Poll(testcluster.Within(t), func() error {
		s, err := c.Status(ctx, 1)
		if verified := frontendMetric(f, "prime_etcd_verified_ordinal"); verified == 0 ||
			uint64(verified) != max(s.Checkpoints.Stable, s.Checkpoints.Last) {
			return errors.Join(err, fmt.Errorf("checkpoint %d is verified; r1 has %+v", verified, s.Checkpoints))
		}
		return nil
	}))
	for _, missed := range []int{0, 1000} {
		check(t, f.Kill())
		put(keys, keys+missed)
		began := time.Now()
		check(t, f.Again(ctx))
		took := time.Since(began)
		got := must(testcluster.Client(t, f.URL).Get(ctx, "k", clientv3.WithPrefix(), clientv3.WithCountOnly()))
		received, stored := frontendMetric(f, "prime_etcd_received_bytes_total"), frontendMetric(f, "prime_etcd_stored_bytes")
		t.Logf("after missing %d keys: ready in %v, fetched %d of %d bytes", missed, took, received, stored)
		if got.Count != int64(keys+missed) || received > stored/2 {
			t.Errorf("the frontend has %d keys, want %d, or has fetched too much", got.Count, keys+missed)
		}
	}
	if _, err := os.Stat(filepath.Join(f.Dir, "lock")); err == nil {
		t.Error("the frontend has written to its configuration directory")
	}
}
