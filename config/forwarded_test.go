package config

import (
	"bytes"
	"crypto/ed25519"
	"strings"
	"testing"
)

// withClientsLine returns a cluster of one replica, and its file with another text for clients = "r1:1".
func withClientsLine(line string) (Cluster, []byte) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	c := Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Auth: AuthReplica,
		Verification: VerificationRule, Limits: DefaultLimits(),
		Replicas: []Replica{{ID: 1, PeerAddress: "r1:2", ClientAddress: "r1:1", PublicKey: key}}}
	return c, bytes.Replace(c.Encode(), []byte(`clients = "r1:1"`), []byte(line), 1)
}

func TestForwardedAddressIsReadInEveryLayout(t *testing.T) {
	const comment = ` # local address; replicas need "r1:1"`
	for line, want := range map[string]string{
		"clients = 'r1:1'\nlocal_clients = '[::1]:7'":                   "[::1]:7,",
		`clients = "own:1"` + comment:                                   "own:1,",
		"\tclients='own:1'" + comment + " (tunnel)":                     "own:1,",
		`"clients" = """own:1"""#Local address;Replicas  need 'r1:1'`:   "own:1,",
		`clients = "own:1" # SSH # local address, replicas need “r1:1”`: "own:1,",
		`clients = "own:1"` + comment + ` # clients = "old:1"`:          "own:1,",
		`clients = "own:1" # replicas need r1:1`:                        "own:1,",
		`clients = "own:1"` + comment + "\nlocal_clients = 'new:1'":     "new:1,",
		`clients = "r1:1" # replicas need "r1:1"; also try "[::1]:7"`:   ",[::1]:7",
		`clients = "own:1" # replicas need "r1:1"; also try "old:1"`:    "own:1,old:1",
		`clients = "r1:1"` + comment:                                    ",",
		`clients = "r1:1"` + "\n" + `# clients = "own:1"` + comment:     ",",
		`clients = "r1:1" # local address, NAT has 192.0.2.1:1`:         ",",
		`clients = "r1:1" # replicas need 4 GB; also try a restart`:     ",",
	} {
		shared, text := withClientsLine(line)
		edited := "\ufeff" + strings.NewReplacer("\n", "\r\n", "[[replica]]", "[[ replica ]] # site A").Replace(string(text))
		for _, text := range []string{string(text), edited} {
			c, err := ParseCluster(ClusterFile, []byte(text))
			if err != nil {
				t.Fatalf("%s: %v", line, err)
			}
			if r := c.Replicas[0]; r.LocalAddress+","+r.FormerAddress != want || r.ClientAddress != "r1:1" {
				t.Errorf("%s gives %+v, want %s", line, r, want)
			}
			if c.Digest() != shared.Digest() || !bytes.Equal(c.Encode(), shared.Encode()) ||
				!bytes.Equal(c.EncodeSigned(), shared.EncodeSigned()) || len(shared.Differences(c)) > 0 {
				t.Errorf("%s changes the configuration that replicas share", line)
			}
		}
	}
}

func TestUnreadableForwardedAddressIsRefused(t *testing.T) {
	for _, rest := range []string{
		"\n# local address; replicas need \"r1:1\"",
		" # local address; replicas\n# need \"r1:1\"",
		" # local address;\n# replicas need \"r1:1\"",
		` # local address; replicas ned "r1:1"`,
		` # local address; announced as "r1:1"`,
		` # local address; replicas need`,
		` # replicas need "r1"`,
		` # replicas need tcp:7101 open`,
		` # replicas need "own:1"; also try ""`,
		"\nlocal_clients = 'nowhere'",
		"\nlocal_clients = 7103",
	} {
		_, text := withClientsLine(`clients = "own:1"` + rest)
		_, err := ParseCluster(ClusterFile, text)
		if p := Problems(err); len(p) != 1 || p[0].Line == 0 || !strings.Contains(err.Error(), "local_clients") {
			t.Errorf("%s: %v", rest, err)
		}
		if _, err := parseReplicaCluster(ClusterFile, text); err != nil && strings.Contains(rest, "#") {
			t.Errorf("%s keeps a replica from starting: %v", rest, err)
		}
	}
}

// Replicas of 1.8.0 must read the same configuration from a signed text.
func TestSignedTextHasNoForwardedAddress(t *testing.T) {
	_, text := withClientsLine(`clients = "own:1" # local address; replicas need "r1:1"` + "\n# also try 'x'")
	if c, err := ParseSigned(ClusterFile, text); err != nil || c.Replicas[0].ClientAddress != "own:1" {
		t.Errorf("a comment has an effect: %+v, %v", c.Replicas, err)
	}
	_, text = withClientsLine("clients = 'r1:1'\nlocal_clients = 'own:1'")
	if _, err := ParseSigned(ClusterFile, text); err == nil {
		t.Error("local_clients is accepted")
	}
}
