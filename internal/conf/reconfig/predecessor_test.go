package reconfig_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestPredecessorIsNamed alters the parts of a key rotation that no signature covers. The copy is either unreadable,
// or the next reconfiguration does not follow it.
func TestPredecessorIsNamed(t *testing.T) {
	t.Parallel()
	running, key := renewable(t)
	first, _ := renewal(t, running, key)
	second, _ := renewal(t, first.Change.Next, key)
	if _, err := reconfig.FollowUnsigned(running, []*reconfig.Document{first, second}); err != nil {
		t.Fatal(err)
	}
	for old, replacement := range map[string]string{
		`127.0.0.1:7100`: `127.0.0.1:7190`, `"2262-`: `"2261-`, `# The replicas, by`: `#`, `begun_by = `: `# `,
	} {
		text := regexp.MustCompile(old).ReplaceAll(first.Encode(), []byte(replacement))
		_, err := reconfig.ParseDocument(text)
		named(t, old, err, "next.begun_by: ")
		if old == `begun_by = ` {
			continue
		}
		altered, err := reconfig.ParseDocument(reconfig.Rehashed(text))
		if err != nil {
			t.Fatal(err)
		}
		named(t, old, second.Check(altered.Change.Next, second.Change.Operators), "before: ")
	}
}

// TestChangeSignedAgain checks that a new deadline does not change the configuration of new replicas.
func TestChangeSignedAgain(t *testing.T) {
	t.Parallel()
	c := next(cluster(t, 1, 0))
	first := document(t, c).Change.Next.Digest()
	c.Until, c.Absent = c.Until.Add(time.Hour), []int{4}
	if document(t, c).Change.Next.Digest() != first {
		t.Error("the configuration depends on the deadline or the absent replicas")
	}
	if c.Operators = operators(1, "mallory"); document(t, c).Change.Next.Digest() == first {
		t.Error("the configuration does not depend on the operators")
	}
}

// TestConfirmedByDigests checks which documents need no attestation under rules 7.
func TestConfirmedByDigests(t *testing.T) {
	t.Parallel()
	c := cluster(t, 1, 0)
	rotation := &reconfig.Document{Change: reconfig.Change{Next: c, Renewal: &reconfig.Renewal{}}}
	chain := []*reconfig.Document{rotation, {Change: reconfig.Change{Next: c, Reset: &reconfig.Reset{}}}, rotation,
		{Change: reconfig.Change{Next: c}}, rotation}
	for attested, want := range map[int][]bool{
		-1: {false, false, true, false, true}, 1: {true, true, true, false, true}, 3: {false, false, true, true, true},
	} {
		if got := reconfig.Confirmed(chain, func(i int) bool { return i == attested }); !slices.Equal(got, want) {
			t.Errorf("with document %d attested: %v, want %v", attested, got, want)
		}
	}
}

// TestUnconfirmedChanges checks that an unconfirmed document is not served and never ends the chain after a crash.
func TestUnconfirmedChanges(t *testing.T) {
	t.Parallel()
	all, dir := changes(t, 3, false), t.TempDir()
	c := open(t, dir)
	expect := func(err error, stored, served int) {
		t.Helper()
		for _, c := range []*reconfig.Chain{c, open(t, dir)} {
			if err != nil || len(c.After(0)) != stored || len(c.Served(0)) != served {
				t.Fatalf("%d stored and %d served, want %d and %d: %v", len(c.After(0)), len(c.Served(0)), stored, served, err)
			}
		}
	}
	c.Bridge(all[:2])
	expect(nil, 0, 0)
	expect(c.Begin(all[2]), 3, 1)

	err := os.Remove(filepath.Join(dir, "epochs", "4.json")) // a crash before the last write
	c = open(t, dir)
	expect(err, 0, 0)
	c.Bridge(all[:2]) // does not lead to the next document
	expect(c.Begin(all[0]), 1, 1)
	expect(c.Begin(all[1]), 2, 2)
}

func TestFollowNeedsTheOperatorsSignatures(t *testing.T) {
	t.Parallel()
	running, _ := renewable(t)
	next, alice := running, operators(1, "alice")
	next.Epoch, next.Limits.Sessions = running.Epoch+1, running.Limits.Sessions+1
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: running.ID, Epoch: next.Epoch, Before: running.Digest(),
		Next: next, Until: until, Operators: alice})
	if err != nil {
		t.Fatal(err)
	}
	_, _, err = reconfig.Follow(running, alice, []*reconfig.Document{d})
	if err == nil || !strings.Contains(err.Error(), "signatures: ") {
		t.Errorf("an unsigned change is not refused for its signatures: %v", err)
	}
}
