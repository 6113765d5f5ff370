package config

import (
	"bytes"
	"crypto/sha256"
	"fmt"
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
