package store

import (
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// This file also compiles in earlier releases, where the upgrade tests in test/e2e run it.

var (
	// replayed are the options of the store that replays.
	replayed Options
	// recordedVersions is how many versions have a history.
	recordedVersions = 1
)

// digestEvery is the number of records between snapshots.
const digestEvery = 50

func historyFile(version int) string { return fmt.Sprintf("testdata/version%d.history.gz", version) }
func digestFile(version int) string  { return fmt.Sprintf("testdata/version%d.digests", version) }

// replay executes a recorded history. It returns a line for each snapshot, with the digest of that snapshot and of
// which requests succeeded.
func replay(t *testing.T, version int) (digests []string) {
	file, err := os.Open(historyFile(version))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	unpacked, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}
	history, err := io.ReadAll(unpacked)
	if err != nil {
		t.Fatal(err)
	}
	o, h := replayed, sha256.New()
	o.Waiting = func([32]byte, uint64) func(Outcome) { return func(o Outcome) { fmt.Fprint(h, o.Err == nil) } }
	s := open(t, o)
	for r, n := codec.NewReader(history), 1; r.More(); n++ {
		version, record := int(r.Int()), app.Record{Origin: 1, Client: frontKey, Seq: 1, Time: r.Int(), Payload: r.Bytes()}
		if versioned, ok := any(s).(app.Versioned); ok {
			if err := versioned.Version(version, 0); err != nil {
				t.Fatal(err)
			}
		}
		if s.Deliver([]app.Record{record}); n%digestEvery == 0 || !r.More() {
			h.Write(saved(t, s))
			digests = append(digests, fmt.Sprintf("record %d: %x", n, h.Sum(nil)[:16]))
			h.Reset()
		}
	}
	return digests
}

// TestRecordedHistories pins each store version. If it fails after a change of the store, of Go or of etcd's packages,
// replicas of this build would diverge from those of earlier builds. Put the change under a new version, and never
// record a released version again.
//
//make:test-slow
func TestRecordedHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for version := range recordedVersions {
		want, err := os.ReadFile(digestFile(version))
		if err != nil {
			t.Fatal(err)
		}
		got := replay(t, version)
		for i, line := range strings.Split(strings.TrimSpace(string(want)), "\n") {
			if i >= len(got) || got[i] != line {
				t.Errorf("version %d differs first at %q", version, line)
				break
			}
		}
	}
}
