package config

import (
	"bytes"
	"crypto/ed25519"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// TestReaders: operators give and take the right to read, and a cluster without readers is written as ever.
func TestReaders(t *testing.T) {
	t.Parallel()
	replicas, err := Layout(group.MustNew(1, 0), BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	was, err := Create(filepath.Join(t.TempDir(), "c"), Cluster{Name: "c", F: 1, Auth: AuthReplica, AnyClient: true,
		Limits: DefaultLimits(), Replicas: replicas}, Local())
	if err != nil {
		t.Fatal(err)
	}
	key := [32]byte(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey))
	if was.AdmitsReader(key) || !was.AdmitsReader([32]byte(was.Replicas[0].PublicKey)) ||
		bytes.Contains(was.Encode(), []byte("readers")) {
		t.Errorf("a client may read, a replica may not, or earlier programs cannot read this:\n%s", was.Encode())
	}
	next, err := was.Edit(Edits{AddReaders: [][32]byte{key}})
	if err == nil {
		next, err = ParseCluster(ClusterFile, next.Encode())
	}
	if err != nil || !next.AdmitsReader(key) || next.Digest() == was.Digest() ||
		!slices.ContainsFunc(was.Differences(next), func(d Difference) bool { return d.Setting == "readers" }) {
		t.Fatalf("%v\n%s", err, next.Encode())
	}
	if back, err := next.Edit(Edits{Settings: []string{"readers=none"}}); err != nil || back.Digest() != was.Digest() {
		t.Errorf("without its readers the cluster is another one: %v", err)
	}
	if _, err := next.Edit(Edits{Settings: []string{"clients=none"}, AddClients: next.Readers}); err != nil {
		t.Errorf("a reader cannot be a client, too: %v", err)
	}
	next.Rules = ReaderRules - 1
	if err := next.Validate(); err == nil || !strings.Contains(err.Error(), "3 does not support readers") {
		t.Errorf("readers under rules 3: %v", err)
	}
}

func TestRevocationTakesBothRights(t *testing.T) {
	keys := func(names string) (all [][32]byte) {
		for _, name := range []byte(names) {
			key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{name}, ed25519.SeedSize))
			all = append(all, [32]byte(key.Public().(ed25519.PublicKey)))
		}
		return all
	}
	replicas, _ := Layout(group.MustNew(1, 0), BasePort, nil, "")
	base, err := Create(filepath.Join(t.TempDir(), "c"), Cluster{Name: "c", F: 1, Limits: DefaultLimits(),
		Replicas: replicas, Clients: keys("bc"), Readers: keys("br")}, Local()) // b has both rights
	if err != nil {
		t.Fatal(err)
	}
	for i, c := range []struct {
		before           string // a setting
		edits            Edits
		clients, readers string
		refusal          string
	}{
		{"", Edits{RemoveClients: keys("b")}, "c", "r", ""},
		{"", Edits{RemoveReaders: keys("b")}, "c", "r", ""},
		{"", Edits{RemoveClients: keys("rr"), RemoveReaders: keys("c")}, "b", "b", ""},
		{"", Edits{RemoveClients: keys("b"), AddReaders: keys("b")}, "c", "br", ""},
		{"", Edits{RemoveReaders: keys("b"), AddClients: keys("b")}, "bc", "r", ""},
		{"", Edits{RemoveReaders: keys("x")}, "", "", "is not listed"},
		{"", Edits{Settings: []string{"clients=none"}, AddClients: keys("x")}, "x", "r", ""},
		{"", Edits{Settings: []string{"clients=none"}, AddClients: keys("b")}, "b", "br", ""},
		{"", Edits{Settings: []string{"clients=any"}}, "", "br", ""},
		{"", Edits{Settings: []string{"readers=none"}}, "", "", "would remain a client"},
		{"", Edits{Settings: []string{"readers=none"}, AddClients: keys("b")}, "bc", "", ""},
		{"", Edits{Settings: []string{"readers=none"}, RemoveClients: keys("b")}, "c", "", ""},
		{"", Edits{Settings: []string{"readers=none", "clients=none"}}, "", "", ""},
		{"clients=any", Edits{RemoveClients: keys("b")}, "", "", "while any key may submit"},
		{"clients=any", Edits{RemoveReaders: keys("b")}, "", "", "--add-client"},
		{"clients=any", Edits{RemoveReaders: keys("b"), AddClients: keys("b")}, "", "r", ""},
		{"clients=any", Edits{Settings: []string{"clients=none"}, AddClients: keys("c")}, "c", "br", ""},
		{"clients=any", Edits{Settings: []string{"clients=none"}, RemoveClients: keys("bx")}, "", "r", ""},
		{"readers=any", Edits{RemoveReaders: keys("b")}, "", "", "while any key may read"},
		{"readers=any", Edits{RemoveClients: keys("b")}, "c", "", ""},
		{"readers=any", Edits{RemoveClients: keys("x")}, "", "", "is not listed"},
	} {
		before, err := base.Edit(Edits{Settings: strings.Fields(c.before)})
		if err != nil {
			t.Fatal(err)
		}
		got, err := before.Edit(c.edits)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) ||
			!slices.Equal(got.Clients, keys(c.clients)) || !slices.Equal(got.Readers, keys(c.readers)) {
			t.Errorf("case %d: clients %.2x, readers %.2x, %v", i, got.Clients, got.Readers, err)
		}
	}
}
