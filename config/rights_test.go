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
