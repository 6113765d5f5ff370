package manual

import (
	"os/exec"
	"strings"
	"testing"
)

// realMake runs the real make. It then mounts the source over /tmp, so that the sockets there are private.
const realMake = `make() { command -p make "$@"; mount --bind "$PWD" /tmp; cd /tmp; export TMPDIR=/tmp; }
`

// classicChecks continues after the page, with its keys. It follows the checklist of the C implementation's manual,
// which edits address.config after gen_keys, and gives the client no count. It then runs each server from its own
// directory.
const classicChecks = `
refused() { local text=$1; shift; if "$@" >refusal 2>&1; then return 1; fi; cat refusal; grep -q -e "$text" refusal; }
metrics() { exec 3<>/dev/tcp/127.0.0.1/8202; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3; }
rm -r cluster
./gen_keys --servers-submit
for i in 1 2 3 4; do echo "$i 127.0.0.1$i"; done >address.config
start() { ./prime -i $1 -g 1$1 --protocol 3.3 & pid[$1]=$!; }
for i in 1 2 3 4; do start $i; done
./client -l 127.0.0.1 -i 1 -s 12 --protocol 3.3 >totals &
until [ -s totals ]; do kill -0 $!; sleep 0.1; done
kill $!
wait $!
grep -q 127.0.0.13:7204 cluster/r2/cluster.toml
kill -9 ${pid[1]}
wait ${pid[1]} || true
./client -i 1 -s 12 -c 20 --protocol 3.3
refused './prime -i 1' ../prime run --dir cluster/r1
start 1
./client -i 2 -s 11 -c 20 --protocol 3.3
refused 'check --protocol' ./client -i 1 -s 12
until metrics >scraped && grep -qx 'prime_classic_dropped_total{reason="malformed"} 1' scraped; do sleep 0.1; done
refused 'admit no clients' ../prime change --dir cluster clients=any --operator-key cluster/operator.key --yes
../prime status --dir cluster/r2 >shown || true # no application is connected
grep -q 'application_version=2' shown
../prime change --dir cluster application_version=2 --operator-key cluster/operator.key --yes
./client -i 3 -s 12 -c 20 --protocol 3.3
kill ${pid[@]}
for p in ${pid[@]}; do wait $p; done
rm -r cluster
./gen_keys
for i in 1 2 3 4; do cp -a cluster/server$i machine$i; env -C machine$i "$PWD/prime" -i $i & pid[$i]=$!; done
./client -i 1 -s 1 -c 20
kill ${pid[@]}
for p in ${pid[@]}; do wait $p; done
`

// TestMigrationFromC runs the commands of the migration guide with real processes.
func TestMigrationFromC(t *testing.T) {
	if testing.Short() {
		t.Skip("runs real clusters")
	}
	if exec.Command("sh", "-c", "command -pv make && command -v mount").Run() != nil {
		t.Skip("needs make and mount")
	}
	t.Parallel()
	const page = "docs/operate/from-c.md"
	runGo(t, root, "list", "-deps", "./cmd/prime", "./cmd/prime-classic") // downloads modules; the script has no network
	blocks := readBlocks(t, page)
	script, _ := makeScript(blocks, "", "")
	for _, command := range []string{"\n./gen_keys\n", "./prime -i ", "./client -l 127.0.0.1 -i 1 -s 1"} {
		if !strings.Contains(script, command) {
			t.Errorf("%s does not run %q", page, command)
		}
	}
	checkOutput(t, blocks, runScript(t, realMake+script+classicChecks, ""))
}
