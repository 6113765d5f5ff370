package reconfig_test

import (
	"crypto/sha256"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// changesOfRules7 returns one document of each kind, with all the fields that earlier releases do not know.
func changesOfRules7(t *testing.T) []*reconfig.Document {
	c := cluster(t, 1, 0)
	c.Rules, c.BegunBy, c.AnyReader, c.NoReplicaUpdates, c.ApplicationVersion = 7, [32]byte{1}, true, true, 3
	l := &c.Limits
	l.NamedBytes, l.OriginRate, l.UpdateRate, l.ProposalRate, l.CheckpointInterval = 8<<10, 32<<20, 5000, 500, time.Second
	rotation, reset, forced := next(c), next(c), next(c)
	rotation.Renewal = &reconfig.Renewal{Replica: 1, Certificate: make([]byte, 64), Introduction: make([]byte, 64)}
	reset.Operators = reconfig.Operators{}
	reset.Reset = &reconfig.Reset{Resigned: []reconfig.Resignation{{Replica: 1, Pledge: reconfig.PledgeWithdrawn}}}
	forced.Survivors = &reconfig.Survivors{Ordinal: 5, Digest: [32]byte{2}, Newest: 6, Form: reconfig.FormOf(c)}
	return []*reconfig.Document{document(t, next(c), "alice"), document(t, rotation), document(t, reset),
		document(t, forced, "alice")}
}

// TestTranslation: a translation is a valid document without newer fields. Replicas of different releases must produce
// the same one, so a change to Translate must not alter the digests.
func TestTranslation(t *testing.T) {
	t.Parallel()
	since7 := []string{"begun_by =", "_rate =", "checkpoint_interval =", `"pledge"`, `"introduction"`}
	for _, tc := range []struct {
		rules   int
		unknown []string
		digest  string
	}{
		{5, since7, "8aa50ec55567ecf7"},
		{2, append(since7, "named_bytes =", "readers =", "replicas_submit ="), "b164c6e5b6d544b1"},
	} {
		sum := sha256.New()
		for i, d := range changesOfRules7(t) {
			original, text := string(d.Encode()), d.Translate(tc.rules).Encode()
			sum.Write(text)
			for _, field := range tc.unknown {
				if strings.Contains(string(text), field) {
					t.Errorf("document %d for rules %d contains %s", i, tc.rules, field)
				}
			}
			read, err := reconfig.ParseDocument(text)
			if err != nil {
				t.Fatal(err)
			}
			got, want := &read.Change.Next, &d.Change.Next
			if got.Rules != tc.rules || !reconfig.IsTranslation(got) || read.Change.Before != [32]byte{} ||
				got.Survivors != want.Survivors || got.ApplicationVersion != 3 || !reflect.DeepEqual(got.Replicas, want.Replicas) {
				t.Errorf("document %d for rules %d: %s", i, tc.rules, text)
			}
			if got.Rules = 8; reconfig.IsTranslation(got) {
				t.Error("a cluster with the name of a translation counts as one")
			}
			if string(d.Translate(7).Encode()) != original {
				t.Errorf("document %d was modified", i)
			}
		}
		if got := fmt.Sprintf("%.8x", sum.Sum(nil)); got != tc.digest {
			t.Errorf("translations for rules %d have digest %s, want %s", tc.rules, got, tc.digest)
		}
	}
}

// TestOriginalReplacesSavedTranslation: the file keeps its past application versions, and never loses an epoch.
func TestOriginalReplacesSavedTranslation(t *testing.T) {
	t.Parallel()
	first, d := inEpoch(t, 1), changesOfRules7(t)[0]
	original, translated := d.Change.Next, d.Translate(5).Change.Next
	file := clusterFile(t, first.Encode())
	for i, step := range [][2]config.Cluster{
		{translated, translated}, {first, translated}, {original, original}, {translated, original},
	} {
		if err := reconfig.SaveCluster(file, step[0], time.Second); err != nil {
			t.Fatal(err)
		}
		if saved, err := config.LoadCluster(file); err != nil || saved.Digest() != step[1].Digest() {
			t.Errorf("step %d: the file has epoch %d of %s: %v", i, saved.Epoch, saved.Name, err)
		}
		past := reconfig.ReadPastVersions(file, first.ID)
		if version, known := past.At(1, &original); version != 0 || !known || len(past) != 1 {
			t.Errorf("step %d: past versions are %v", i, past)
		}
	}
}
