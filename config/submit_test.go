package config

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestReplicasSubmit: operators take the right from replicas and give it back, and a cluster in which they have it is
// written as ever.
func TestReplicasSubmit(t *testing.T) {
	t.Parallel()
	was, err := LoadCluster(filepath.Join(create(t, 1, 0), ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	if bytes.Contains(was.Encode(), []byte("replicas_submit")) || was.Settings()["replicas_submit"] != true {
		t.Errorf("earlier programs cannot read\n%s", was.Encode())
	}
	next, err := was.Edit(Edits{Settings: []string{"replicas_submit=false"}})
	if err != nil || !next.NoReplicaUpdates || next.Settings()["replicas_submit"] != false {
		t.Fatalf("%+v, %v", next, err)
	}
	if got := was.Differences(next); !slices.Equal(got, []Difference{{"replicas_submit", "true", "false"}}) {
		t.Errorf("operators are shown %v", got)
	}
	text := next.Encode()
	read, err := ParseCluster(ClusterFile, text)
	if err != nil || read.Digest() != next.Digest() || bytes.Contains(text, []byte("may always submit")) {
		t.Errorf("%v\n%s", err, text)
	}
	if back, err := next.Edit(Edits{Settings: []string{"replicas_submit=true"}}); err != nil ||
		back.Digest() != was.Digest() {
		t.Errorf("with the right given back the cluster is another one: %v", err)
	}
	listed := next
	listed.AnyClient, listed.Clients = false, [][32]byte{[32]byte(next.Replicas[1].PublicKey)}
	if problems := listed.checkSubmit(); len(problems) != 1 || !strings.Contains(problems[0].Error(), "a key of r2") {
		t.Errorf("a replica among the clients: %v", problems)
	}
	for setting, want := range map[string]string{"rules=3": "rules 3 always", "replicas_submit=no": "true or false"} {
		if _, err := next.Edit(Edits{Settings: []string{setting}}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", setting, err)
		}
	}
}
