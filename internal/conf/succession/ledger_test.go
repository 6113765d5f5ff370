package succession

import (
	"bufio"
	"bytes"
	"errors"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/sys/vfs"
)

// enterRotations adds rotations of the first few replicas in turn. A replica does not sign its own.
func enterRotations(l *Ledger, r keyedRoster, count, replicas int) keyedRoster {
	for i := range count {
		next := r.rotate(i % replicas)
		l.Enter(r.Roster, next.Roster, next.private...)
		r = next
	}
	return r
}

func TestShortest(t *testing.T) {
	for replicas, steps := range map[int]int{1: 1, 4: 50} {
		l, first := new(Ledger), firstRoster(1, 0)
		last := enterRotations(l, first, 100, replicas)
		chain := l.Shortest(first.Roster, math.MaxUint32)
		if got, err := first.Follow(chain); err != nil || !got.Equal(last.Roster) || len(chain.Encode()) != steps*441 {
			t.Errorf("%d steps in %d bytes, want %d steps; error %v", len(chain), len(chain.Encode()), steps, err)
		}
		if got, err := first.Follow(l.Shortest(first.Roster, 8)); err != nil || got.Epoch != 8 {
			t.Errorf("epoch %d, want 8; error %v", got.Epoch, err)
		}
	}
}

// TestShortestCountsASignerOnce uses a roster that only an edited file can contain.
func TestShortestCountsASignerOnce(t *testing.T) {
	l, first := new(Ledger), firstRoster(1, 0)
	l.put(first.rotate(0).Sign(first.private[1], first.private[1]))
	if chain := l.Shortest(first.Roster, 2); chain != nil {
		t.Errorf("one member's signatures make a chain of %d rosters", len(chain))
	}
}

func TestGap(t *testing.T) {
	l, first := new(Ledger), firstRoster(1, 0)
	second := first.rotate(0)
	if l.Enter(first.Roster, second.Roster, first.private[1]); l.Gap(1, 2) != 2 || l.Shortest(first.Roster, 2) != nil {
		t.Error("one signature suffices")
	}
	third := enterRotations(l, second, 1, 1)
	forced := third.rotate(0)
	forced.Kind = Forced
	if l.Enter(third.Roster, forced.Roster); l.Gap(1, 4) != 0 || l.Incomplete(4) != 4 || l.Incomplete(3) != 2 {
		t.Error("an epoch that can be skipped, or a forced one, must be incomplete without being a gap")
	}
}

func TestRoundCopiesOnlyAgreedRosters(t *testing.T) {
	l, peer, first := new(Ledger), new(Ledger), firstRoster(1, 0)
	running := enterRotations(peer, first, 2, 4)
	enterRotations(peer, running, 1, 1)
	round := l.NewRound(running.Roster, 3)
	forged := Chain{first.Sign(), first.rotate(3).Sign(first.private...)} // by retired keys
	round.Add(1, forged)
	if round.Add(1, forged); l.Count(0, 9) != 0 {
		t.Fatal("one peer's rosters are copied")
	}
	round.Add(2, peer.Range(0, 9))
	round.Add(3, peer.Range(0, 9))
	if !round.Complete() || !bytes.Equal(l.Range(0, 9).Encode(), peer.Range(1, 3).Encode()) {
		t.Error("the ledger differs from that of two peers")
	}
	l = new(Ledger)
	running.Config[0]++ // an abandoned change
	round = l.NewRound(running.Roster, 3)
	round.Add(2, peer.Range(0, 9))
	if round.Add(3, peer.Range(0, 9)); l.Count(3, 3) != 0 {
		t.Error("the roster of another configuration is copied for the running epoch")
	}
}

func TestAddSignatures(t *testing.T) {
	l, first := new(Ledger), firstRoster(1, 0)
	second := first.rotate(0)
	l.Enter(first.Roster, second.Roster, first.private[1])
	other := first.rotate(1).Sign(first.private...)
	for _, s := range []Signed{other, {second.Roster, other.Signatures}, second.Sign(second.private[:2]...)} {
		if len(l.AddSignatures(s)) > 0 {
			t.Error("a signature is kept that is invalid, known, by a new key, or for another roster")
		}
	}
	if len(l.AddSignatures(second.Sign(first.private...))) != 3 {
		t.Error("valid signatures are dropped")
	}
	if l.Enter(first.Roster, other.Roster); l.Incomplete(2) != 2 {
		t.Error("the replica's own change does not replace the other side of a fork")
	}
}

func openTestStore(t *testing.T, dir string, cluster [32]byte) *Store {
	t.Helper()
	s, err := OpenStore(dir, cluster)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// Each file operation of Save fails in turn. The next call completes the work.
func TestStoreRetries(t *testing.T) {
	first := firstRoster(1, 0)
	for failing, count := 1, 1; failing <= count; failing++ {
		dir := t.TempDir()
		s := openTestStore(t, dir, first.Cluster)
		enterRotations(&s.Ledger, first, 3, 4)
		count = -1
		stop := vfs.Intercept(dir, func(vfs.Op) (func(), error) {
			if count++; count == failing {
				return nil, syscall.EIO
			}
			return nil, nil
		})
		_ = s.Save()
		err := s.Save()
		stop()
		got := openTestStore(t, dir, first.Cluster)
		if err != nil || !bytes.Equal(got.Range(0, 9).Encode(), s.Range(0, 9).Encode()) {
			t.Fatalf("operation %d: %d rosters, error %v", failing, got.Count(0, 9), err)
		}
		if openTestStore(t, dir, [32]byte{1}).Count(0, 9) > 0 {
			t.Fatal("it has read the rosters of another cluster")
		}
	}
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, File), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenStore(dir, first.Cluster); err == nil {
		t.Error("an unreadable file counts as empty")
	}
}

// recordsIn parses a file through the smallest buffer.
func recordsIn(t *testing.T, file []byte, cluster [32]byte) map[uint32]Signed {
	t.Helper()
	records, err := parseRecords(bufio.NewReaderSize(bytes.NewReader(file), maxRecord), cluster)
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func TestRecordsAcrossBuffers(t *testing.T) {
	l, first := new(Ledger), firstRoster(1, 0)
	enterRotations(l, first, 2, 4)
	records := l.Range(0, 9).Records()
	for gap := maxRecord - len(records); gap <= maxRecord; gap++ {
		if got := recordsIn(t, append(make([]byte, gap), records...), first.Cluster); len(got) != 3 {
			t.Fatalf("%d records after %d zeros, want 3", len(got), gap)
		}
	}
}

func TestHugeFileIsStreamed(t *testing.T) {
	l, first, dir := new(Ledger), firstRoster(1, 0), t.TempDir()
	enterRotations(l, first, 2, 4)
	path := filepath.Join(dir, File)
	if err := errors.Join(os.Mkdir(filepath.Dir(path), 0o700), os.WriteFile(path, l.Range(0, 9).Records(), 0o600),
		os.Truncate(path, 128<<20)); err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s, err := OpenStore(dir, first.Cluster)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; err != nil || len(s.Range(0, 9)) != 3 || used > 16<<20 {
		t.Errorf("reading has allocated %d bytes: %v", used, err)
	}
}

func TestDamageLosesOneRecord(t *testing.T) {
	l, first := new(Ledger), firstRoster(1, 0)
	enterRotations(l, first, 2, 4)
	file := l.Range(0, 9).Records()
	for i := range file {
		damaged := bytes.Clone(file)
		if damaged[i]++; len(recordsIn(t, damaged, first.Cluster)) != 2 {
			t.Fatalf("byte %d", i)
		}
	}
}
