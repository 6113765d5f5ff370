package config

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

func manyKeys(count int) [][32]byte {
	keys := make([][32]byte, count)
	for i := range keys {
		keys[i] = sha256.Sum256(fmt.Append(nil, i))
	}
	return keys
}

// TestSortedKeys compares with a plain sort, because the digests of existing clusters depend on the order.
func TestSortedKeys(t *testing.T) {
	t.Parallel()
	for _, count := range []int{0, 1, 2, 3, 255, 256, 10000, 70000} {
		keys := manyKeys(count)
		for i := 0; i < count; i += 3 {
			keys[i][0], keys[i][1] = 0xff, 0xff
		}
		got := sortedKeys(keys)
		slices.SortFunc(keys, func(x, y [32]byte) int { return bytes.Compare(x[:], y[:]) })
		if !slices.Equal(got, keys) {
			t.Errorf("%d keys are in the wrong order", count)
		}
	}
}

// TestLongLists edits and compares lists with which quadratic code would need 10^11 comparisons.
func TestLongLists(t *testing.T) {
	t.Parallel()
	const count = 200000
	keys := manyKeys(2 * count)
	before, after := Cluster{Clients: keys[:count+1]}, Cluster{Clients: slices.Clone(keys[:count+1])}
	p := after.editRights(&before, Edits{AddClients: keys[count:], RemoveClients: keys[:count]})
	if p != nil || !slices.Equal(after.Clients, keys[count:]) {
		t.Fatalf("%d keys, %v", len(after.Clients), p)
	}
	if got := len(before.clients().differences(after.clients())); got != 2*count-1 {
		t.Errorf("%d differences", got)
	}
}

// BenchmarkLists reports the steps of a reconfiguration per listed key, which should not depend on their number.
func BenchmarkLists(b *testing.B) {
	for _, count := range []int{1000, 10000} {
		c := Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: NewestRules, Auth: AuthClient, Proof: ProofList,
			Verification: VerificationRule, Limits: DefaultLimits(), Clients: manyKeys(count), Readers: manyKeys(count)}
		c.Replicas, _ = Layout(group.MustNew(0, 0), BasePort, nil, "")
		c.Replicas[0].PublicKey, _, _ = ed25519.GenerateKey(nil)
		text := c.Encode()
		run := func(name string, step func() error) {
			b.Run(fmt.Sprint(name, "/", count), func(b *testing.B) {
				for b.Loop() {
					if err := step(); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*count), "ns/key")
			})
		}
		run("parse", func() error { _, err := ParseCluster("", text); return err })
		run("edit", func() error { _, err := c.Edit(Edits{RemoveClients: c.Clients[count/2:]}); return err })
		run("encode", func() error { c.Encode(); return nil })
		run("digest", func() error { c.Digest(); return nil })
		run("differences", func() error { c.Differences(c); return nil })
	}
}
