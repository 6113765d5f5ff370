package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
)

// TestClassicAttacks: real daemons take their sockets and attacks from def.h and the flags. The correct servers notice
// each attack, and clients still get their answers.
func TestClassicAttacks(t *testing.T) {
	const convicted = `prime_peer_convicted{peer="r1"} 1`
	keys := t.TempDir() // shared, because they take seconds to generate
	for _, c := range []struct{ name, defs, flags, effect string }{
		{"delay", "#define DELAY_ATTACK 1\n#define DELAY_TARGET 0.2", "", `max ([2-9]|\d\d+)\d\d\.\d+ ms`},
		{"recon", "#define RECON_ATTACK 1", "", `"reconciled": ?[1-9]`},
		{"d", "", "-d 1000000 0.001", `prime_view_changes_total [1-9]`},
		{"a1", "", "-a 1 0.01", `prime_peer_refused_messages_total{peer="r1",.*} [1-9]`},
		{"a2", "", "-a 2 0.01", convicted},
		{"a3", "", "-a 3 0.01", convicted},
	} {
		t.Run(c.name, func(t *testing.T) {
			in := newInstallation(t)
			in.must(os.Symlink(keys, filepath.Join(in.dir, keysDir)))
			write(t, filepath.Join(in.dir, "def.h"),
				"#define NUM_F 1\n#define REPLICA_IPC_PATH \"in\"\n#define CLIENT_IPC_PATH \"out\"\n"+c.defs)
			in.succeeds(in.start("gen_keys"), "REPLICA_IPC_PATH")
			var daemons []*proctest.Process
			for i, flags := range []string{c.flags, "", "", ""} {
				cfg, err := config.Load(filepath.Join(in.dir, replicaDir(i+1)))
				in.must(err)
				cfg.Node.Suspect.Floor = 2 * time.Second // r1 must lead until it attacks, even on a busy machine
				write(t, filepath.Join(cfg.Dir, config.NodeFile), string(cfg.Node.Encode()))
				daemons = append(daemons, in.start("prime -i %d %s --admin 127.0.0.1:%d", i+1, flags, in.admin+i+1))
			}
			proctest.WaitReady(daemons[1:]...)
			daemons[0].WaitOutput("the warning", func(out string) bool { return strings.Contains(out, "runs an attack") })
			server := 2
			if c.name == "recon" {
				server = 1
			}
			wait.Until(t, c.effect, func() bool {
				client := in.start("client -i 1 -s %d -c 5", server)
				in.succeeds(client, "5 updates answered")
				seen := client.Output()
				for id := 2; id <= 4; id++ {
					seen += in.metrics(id) + in.status(id)
				}
				return regexp.MustCompile(c.effect).MatchString(seen)
			})
			_, err := os.Stat(filepath.Join(in.dir, "in2"))
			in.must(err)
			in.hasAlertMetrics()
		})
	}
}

func (in installation) must(err error) {
	in.Helper()
	if err != nil {
		in.Fatal(err)
	}
}

func (in installation) metrics(id int) string {
	response, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/metrics", in.admin+id))
	in.must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	in.must(err)
	return string(text)
}

func (in installation) status(id int) string {
	c, err := control.Dial(in.Context(), filepath.Join(in.dir, replicaDir(id)))
	in.must(err)
	defer c.Close()
	text, err := c.Status(in.Context())
	in.must(err)
	return string(text)
}

func (in installation) hasAlertMetrics() {
	alerts, err := os.ReadFile("../../examples/monitoring/alerts.yml")
	in.must(err)
	metrics := in.metrics(2)
	for _, name := range regexp.MustCompile(`prime_classic_\w+`).FindAllString(string(alerts), -1) {
		if !strings.Contains(metrics, "# TYPE "+name+" ") {
			in.Errorf("an alert uses %s, which the daemon does not have", name)
		}
	}
}
