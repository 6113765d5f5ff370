package config

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fullCluster sets every optional setting, so that its encoding has every comment.
func fullCluster() Cluster {
	c := Cluster{Name: "plant", ID: [32]byte{1}, Epoch: 2, Rules: 5, F: 1, Auth: AuthClient,
		Verification: VerificationRule, Clients: [][32]byte{{2}}, Readers: [][32]byte{{3}}, Limits: DefaultLimits(),
		Survivors: [32]byte{4}, ApplicationVersion: 5, Reset: ResetAutomatic, NoReplicaUpdates: true,
		Replicas: []Replica{{ID: 1, PeerAddress: "192.0.2.1:7100", ClientAddress: "192.0.2.1:7101",
			PublicKey: bytes.Repeat([]byte{6}, 32)}}}
	c.Limits.NamedBytes = 8 * kib
	return c
}

// TestHashedTextsAreStable: comments that reach a digest are those of release 3, which computed these values.
// Otherwise two releases would disagree about a reset, a restore, or the ID of a cluster that prime join creates.
func TestHashedTextsAreStable(t *testing.T) {
	t.Parallel()
	const (
		signed = "08b37fb4007d0a280536e8e5460a38d44bf13fc3a751d5fbf4d0a5a68451b89e"
		joined = "98db1b8be9fa86e111959e122a41fdb5771664be1a002aa4601d9804d0548d3c"
	)
	if text := fullCluster().EncodeSigned(); fmt.Sprintf("%x", sha256.Sum256(text)) != signed {
		t.Errorf("the text of signed reconfigurations has changed:\n%s", text)
	}
	if id := fmt.Sprintf("%x", joinID(fullCluster(), "echo")); id != joined {
		t.Errorf("prime join computes the cluster ID %s, want %s", id, joined)
	}
}

// TestFilesOfTheLastRelease: a cluster.toml and a node.toml that 1.8.0 wrote keep their meaning, also with retired
// settings, and when they are written again. 1.8.0 computed the digests.
func TestFilesOfTheLastRelease(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(filepath.Join("testdata", "cluster-1.8.0.toml"))
	if err != nil {
		t.Fatal(err)
	}
	for recon, digest := range map[string]string{
		"recon = true":  "38c98ea50f3261e7bf5ab9aaa10e001d27b9fd3c74062c995b25a67f13cb3331",
		"recon = false": "81cd0e7b779f2cdab9116bcd50ab8b96bf8159482f7878814820dec89cd7e080",
	} {
		c, err := ParseCluster(ClusterFile, bytes.Replace(text, []byte("recon = true"), []byte(recon), 1))
		again, failed := ParseCluster(ClusterFile, c.Encode())
		if err != nil || failed != nil || fmt.Sprintf("%x", c.Digest()) != digest || again.Digest() != c.Digest() {
			t.Errorf("%s: digests %x and %x, want %s: %v, %v", recon, c.Digest(), again.Digest(), digest, err, failed)
		}
	}
	n, err := ParseNode(NodeFile, []byte("id = 1\n[transfer]\nstrategy = \"latency\"\nvariant = 2\n"))
	again, failed := ParseNode(NodeFile, n.Encode())
	if err != nil || failed != nil || again.Transfer != (Transfer{Strategy: StrategyLatency, Variant: 2}) {
		t.Errorf("%+v: %v, %v", again.Transfer, err, failed)
	}
}

// TestLayoutOfNewFiles: the operator's choices come first, and retired settings are absent unless 1.8.0 requires them.
func TestLayoutOfNewFiles(t *testing.T) {
	t.Parallel()
	var keys []string
	for _, m := range regexp.MustCompile(`(?m)^(\w+) = `).FindAllSubmatch(fullCluster().Encode(), -1) {
		keys = append(keys, string(m[1]))
	}
	if all := strings.Join(keys, " "); !strings.HasPrefix(all, "name f k auth replicas_submit clients readers ") ||
		!strings.Contains(all, "verification") || strings.Contains(all, "recon") ||
		strings.Contains(all, "session_window") {
		t.Errorf("cluster.toml has %s", all)
	}
	for _, text := range []string{string(LAN().Encode()), string(LAN().EncodeAll())} {
		if !strings.Contains(text, forExperts+"[timing]") || !strings.Contains(text, forExperts+"[suspect]") ||
			strings.Contains(text, "[transfer]") {
			t.Errorf("node.toml is:\n%s", text)
		}
	}
}
