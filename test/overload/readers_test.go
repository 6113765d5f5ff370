package overload_test

import (
	"crypto/ed25519"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// pacedReaders is a number of followers that share network.reader_bits.
type pacedReaders struct {
	bits      int64
	followers int
	running   bool // the followers start before the updates
}

// TestFollowersCatchUpWithReaderBits checks followers that lack 1.5 MiB of records, and for which one answer takes
// longer than ten seconds. The cases are the lowest legal rate, the manual's example, and its least rate per reader.
//
//make:test-long
//make:test-virtual 2500000-8
func TestFollowersCatchUpWithReaderBits(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-virtual runs it")
	}
	for _, readers := range []pacedReaders{{256_000, 1, false}, {2_500_000, 8, true}, {256_000, 4, false}} {
		t.Run(fmt.Sprint(readers.bits, "-", readers.followers), func(t *testing.T) {
			defer vfs.Mount("/virtual", memfs.New("/virtual"))()
			vtime.TestOn(t, memnet.New(), readers.catchUp)
		})
	}
}

func (p pacedReaders) catchUp(t *testing.T) {
	var keys []ed25519.PrivateKey
	var listed [][32]byte
	for i := range p.followers {
		keys = append(keys, ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(i)}, 32)))
		listed = append(listed, publicKey(keys[i]))
	}
	c := &sites{cluster: &cluster{cell: cell{n: 4, preset: config.PresetWAN}, t: t, ctx: t.Context()}}
	c.files = testcluster.New(t, testcluster.Options{F: 1, Dir: "/virtual/c",
		Configure: func(shared *config.Cluster, local *config.Node) {
			c.cell.configure(shared, local)
			shared.Readers, local.Network.ReaderBits = listed, p.bits
		}})
	c.replicas = testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
		return c.open(cfg, resources{})
	})
	var followers []*follow.Follower
	start := func() {
		for _, key := range keys {
			f, err := follow.Start(follow.Config{Cluster: c.files.Config, Key: key},
				app.Func(func(app.Record) []byte { return nil }))
			c.must(err)
			t.Cleanup(func() { _ = f.Close() })
			followers = append(followers, f)
		}
		vtime.Elapse(2 * time.Second)
	}
	if p.running {
		start()
	}
	writer, last := c.files.Dial(1), uint64(0)
	for range 48 {
		r, err := writer.Submit(c.ctx, make([]byte, 32<<10))
		c.must(err)
		last = r.Ordinal
	}
	if !p.running {
		start()
	}
	fromOneReplica := time.Duration(int64(p.followers)*8*(48*32<<10)/p.bits) * time.Second
	began := time.Now()
	for i, f := range followers {
		for ; f.Status().Applied < last; vtime.Elapse(time.Second) {
			if c.must(f.Err()); time.Since(began) > 5*fromOneReplica {
				t.Fatalf("follower %d is at ordinal %d after %v, want %d", i, f.Status().Applied,
					time.Since(began), last)
			}
		}
	}
	t.Logf("took %v; one replica can send all records in %v", time.Since(began), fromOneReplica)
}
