package forgery

import (
	"crypto/ed25519"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/health"
)

// create returns a new cluster and its directory.
func create(t *testing.T) (config.Cluster, string) {
	t.Helper()
	sizes, _ := group.New(1, 0)
	replicas, err := config.Layout(sizes, 7100, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "c")
	node, _ := config.PresetLocal.NodeFor(4)
	plan := config.Cluster{Name: "test", F: 1, Limits: config.DefaultLimits(), Replicas: replicas}
	c, err := config.Create(dir, plan, node)
	if err != nil {
		t.Fatal(err)
	}
	return c, dir
}

func newKey() [32]byte {
	public, _, _ := ed25519.GenerateKey(nil)
	return [32]byte(public)
}

// TestCommandSecuresEveryCluster applies the named command to every combination of the settings that it depends on.
func TestCommandSecuresEveryCluster(t *testing.T) {
	t.Parallel()
	base, dir := create(t)
	listed, added := newKey(), newKey()
	for i := range config.NewestRules * 2 * 2 * 4 {
		c := base
		c.Rules, c.NoReplicaUpdates = 1+i/16, i&1 != 0
		if i&2 != 0 {
			c.Auth = config.AuthReplica
		}
		c.AnyClient = i>>2&3 == 0
		c.Clients = [][][32]byte{nil, nil, {listed}, {[32]byte(c.Replicas[1].PublicKey)}}[i>>2&3]
		if c.Validate() != nil {
			continue
		}
		w := Check(c, dir, false)
		want := health.Forgeable
		if c.IsSecure() {
			want = ""
		} else if c.Auth == config.AuthClient && !c.AnyClient {
			want = health.ReplicasSubmit
		}
		if w.Name != want {
			t.Fatalf("case %d: %+v, want the name %q", i, w, want)
		}
		if want == "" {
			continue
		}
		_, line, _ := strings.Cut(w.Text, "--operator-key operator.key ")
		var e config.Edits
		for words := strings.Fields(line); len(words) > 0; words = words[1:] {
			switch words[0] {
			case "--add-client":
				e.AddClients, words = append(e.AddClients, added), words[1:]
			case "--remove-client":
				key, _ := hex.DecodeString(words[1])
				e.RemoveClients, words = append(e.RemoveClients, [32]byte(key)), words[1:]
			default:
				e.Settings = append(e.Settings, words[0])
			}
		}
		next, err := c.Edit(e)
		if err != nil || next.Validate() != nil || !next.IsSecure() || len(next.Clients) != 1 {
			t.Fatalf("case %d: after %q: %v, secure: %t, %d clients", i, line, err, next.IsSecure(), len(next.Clients))
		}
		if c.Rules >= 4 && next.Rules != c.Rules {
			t.Errorf("case %d: %q changes the rules needlessly", i, line)
		}
	}
}

func TestPathsAndOperators(t *testing.T) {
	t.Parallel()
	c, dir := create(t)
	c.NoReplicaUpdates, c.Clients = false, [][32]byte{newKey()}
	r1 := filepath.Join(dir, "r1")
	check := func(dir, command string, install bool) {
		t.Helper()
		text := Check(c, dir, false).Text
		if !strings.HasSuffix(text, "run: prime change "+command+" replicas_submit=false") ||
			strings.Contains(text, "prime operators install") != install {
			t.Errorf("%s: %s", dir, text)
		}
	}
	check(r1, "--dir DIR --operator-key operator.key", true)
	check(dir, "--dir "+dir+" --operator-key operator.key", true)

	public, _, _ := ed25519.GenerateKey(nil)
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public}}
	key := filepath.Join(dir, operatorKeyFile)
	for file, text := range map[string][]byte{filepath.Join(r1, reconfig.OperatorsFile): operators.Encode(), key: nil} {
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	check(r1, "--dir "+dir+" --operator-key "+key, false)
}

func TestClusterThatCannotBeReconfigured(t *testing.T) {
	t.Parallel()
	base, dir := create(t)
	base.NoReplicaUpdates = false
	manual, automatic, noCheckpoints := base, base, base
	manual.Reset, automatic.Reset = config.ResetOperator, config.ResetAutomatic
	noCheckpoints.Limits.CheckpointOrdinals, noCheckpoints.Limits.CheckpointBytes = 0, 0
	for i, c := range []config.Cluster{manual, automatic, noCheckpoints} {
		text := Check(c, dir, false).Text
		if !strings.Contains(text, "create a new cluster") || strings.Contains(text, "prime change") {
			t.Errorf("case %d: %s", i, text)
		}
	}
}

// The daemons of prime-classic must submit, so only the application version counts.
func TestClassic(t *testing.T) {
	t.Parallel()
	c, dir := create(t)
	c.Auth, c.NoReplicaUpdates = config.AuthReplica, false
	for version, warns := range []bool{true, true, false} {
		c.ApplicationVersion = version
		w := Check(c, dir, true)
		if strings.HasSuffix(w.Text, "operator.key application_version=2") != warns || (w.Name != "") != warns {
			t.Errorf("version %d: %+v", version, w)
		}
	}
}
