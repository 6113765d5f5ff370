package settings

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"

	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// removedNames are the flags and keys of etcd 3.5.21 and 3.6.4 that 3.7 lacks.
const removedNames = `
discovery discovery-proxy enable-v2 experimental-bootstrap-defrag-threshold-megabytes
experimental-compact-hash-check-enabled experimental-compact-hash-check-time experimental-compaction-batch-limit
experimental-compaction-sleep-interval experimental-corrupt-check-time experimental-distributed-tracing-address
experimental-distributed-tracing-instance-id experimental-distributed-tracing-sampling-rate
experimental-distributed-tracing-service-name experimental-downgrade-check-time
experimental-enable-distributed-tracing experimental-enable-lease-checkpoint
experimental-enable-lease-checkpoint-persist experimental-enable-v2v3 experimental-initial-corrupt-check
experimental-memory-mlock experimental-peer-skip-client-san-verification experimental-snapshot-catch-up-entries
experimental-snapshot-catchup-entries experimental-stop-grpc-service-on-defrag
experimental-txn-mode-write-with-shared-buffer experimental-warning-apply-duration
experimental-warning-unary-request-duration experimental-watch-progress-notify-interval proxy proxy-dial-timeout
proxy-failure-wait proxy-read-timeout proxy-refresh-interval proxy-write-timeout`

func TestTableHasEveryFlagOfEtcd(t *testing.T) {
	flags := flag.NewFlagSet("etcd", flag.ContinueOnError)
	embed.NewConfig().AddFlags(flags)
	names := strings.Fields(removedNames)
	flags.VisitAll(func(f *flag.Flag) { names = append(names, f.Name) })
	if !testing.Short() { // etcd's command adds some flags that no exported function lists
		dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "go.etcd.io/etcd/server/v3").Output()
		if err != nil {
			t.Fatal(err)
		}
		source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "etcdmain", "config.go"))
		added := regexp.MustCompile(`fs\.\w*Var\([^"\n]*"([a-z0-9-]+)"`).FindAllSubmatch(source, -1)
		if len(added) == 0 {
			t.Fatal("no flag found in etcdmain:", err)
		}
		for _, m := range added {
			names = append(names, string(m[1]))
		}
	}
	for field := range reflect.TypeFor[embed.Config]().Fields() { // the keys of the configuration file
		key := field.Tag.Get("json")
		if _, isSection := sections[key]; len(key) > 1 && !isSection && key != "grpc-additional-server-options" {
			names = append(names, key)
		}
	}
	for _, name := range names {
		if _, known := find(name); !known && name != "version" {
			t.Errorf("etcd has --%s: add it to the table", name)
		}
	}
}

// TestManualNamesEverySetting checks the refused settings. TestServeHasTheFlagsOfTheTable finds the others in the help.
func TestManualNamesEverySetting(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/etcd/reference.md")
	if err != nil {
		t.Fatal(err)
	}
	quoted := regexp.MustCompile("`--([a-z0-9-]+\\*?)").FindAllStringSubmatch(string(page), -1)
	seen := map[string]bool{}
	for _, s := range All() {
		named := s.Instead == ""
		for _, m := range quoted {
			matches, _ := filepath.Match(m[1], s.Flag)
			named = named || matches
		}
		if !named || seen[s.Flag] {
			t.Errorf("--%s is not in the manual, or is in the table twice", s.Flag)
		}
		seen[s.Flag] = true
	}
}

const kubernetes = "ETCD_SERVICE_HOST=10.0.0.1 ETCD_SERVICE_PORT=2379 ETCD_SERVICE_PORT_CLIENT=2379 " +
	"ETCD_PORT=tcp://10.0.0.1:2379 ETCD_PORT_2379_TCP=x ETCD_PORT_2379_TCP_ADDR=x ETCD_METRICS_PORT=x"

var resolutions = []struct{ args, environ, file, want, warning, refusal string }{
	{args: "serve --dir d", environ: kubernetes + " ETCD_NAME= ETCDCTL_KEY=k", want: "serve --dir d"},
	{args: "replica", environ: kubernetes + " ETCD_LOG_LEVEL=fatal", want: "replica --log-level=error"},
	{args: "--log-level debug serve -name a --client-cert-auth --dir d",
		environ: "ETCD_CERT_FILE=c ETCD_SOCKET_REUSE_PORT=true",
		want:    "serve --dir d --log-level=debug --name=a --client-cert-auth --cert-file=c --socket-reuse-port=true"},
	{args: "serve --auth-token simple --peer-auto-tls=false --metrics=extensive", want: "serve"},
	{args: "init --name a", environ: "ETCD_CERT_FILE=c", want: "init --name a"},
	{args: "serve --help", environ: "ETCD_WAL_DIR=w", want: "serve --help"},
	{args: "serve", environ: "ETCD_CERTFILE=secret", want: "serve", warning: "variable ETCD_CERTFILE"},
	{args: "serve --name a", environ: "ETCD_NAME=b", want: "serve --name=a", warning: "ETCD_NAME is ignored"},
	{args: "serve --key-file k --client-cert-auth", environ: "ETCD_KEY_FILE=k ETCD_CLIENT_CERT_AUTH=true",
		want: "serve --key-file=k --client-cert-auth"},
	{args: "serve --key-file k", environ: "ETCD_KEY_FILE=l", refusal: "ETCD_KEY_FILE: conflicts with --key-file"},
	{args: "serve --peer-auto-tls=false", environ: "ETCD_PEER_AUTO_TLS=true", refusal: "not supported"},
	{args: "serve --max-txn-ops 0", refusal: "prime-etcd limits --max-txn-ops"},
	{args: "serve --force-new-cluster --dir d", refusal: "--force-new-cluster: not supported"},
	{args: "serve --auth-token=jwt,pub-key=p", refusal: "--auth-token: not supported"},
	{args: "replica", environ: "ETCD_QUOTA_BACKEND_BYTES=1", refusal: "prime-etcd quota"},
	{args: "replica", environ: "ETCD_PEER_CERT_FILE=c", refusal: "ETCD_PEER_CERT_FILE: not supported"},
	{args: "replica", environ: "ETCD_NAME=a", want: "replica", warning: "ETCD_NAME has no effect"},
	{args: "replica --name a", refusal: "prime-etcd serve"},
	{args: "replica", environ: "ETCD_CONFIG_FILE=f", refusal: "prime-etcd serve"},
	{args: "replica --config-file f", refusal: "prime-etcd serve"},
	{args: "local", environ: "ETCD_ENABLE_GRPC_GATEWAY=false", refusal: "ETCD_ENABLE_GRPC_GATEWAY: prime-etcd local"},

	{args: "serve --dir d --name a --key-file k", environ: "ETCD_CONFIG_FILE=f", warning: "--name is ignored",
		file: "{name: b, wal-dir: , grpc-keepalive-timeout: 5000000000, cipher-suites: [A, B], " +
			"socket-options: {reuse-port: true}, peer-transport-security: {cert-file: , auto-tls: false}, " +
			"client-transport-security: {key-file: k, allowed-cn: ['a,da']}}",
		want: "serve --dir d --cipher-suites=A,B --client-cert-allowed-cn=a\\,da --key-file=k " +
			"--grpc-keepalive-timeout=5000000000ns --name=b --socket-reuse-port=true"},
	{args: "serve --config-file f", environ: "ETCD_CERT_FILE=c", file: "name: b", refusal: "move it into f"},
	{args: "serve --config-file f --max-txn-ops 9", file: "name: b", refusal: "prime-etcd limits"},
	{args: "serve --config-file f", file: "max-request-bytes: 9", refusal: "f: max-request-bytes: not supported"},
	{args: "serve --config-file f", file: "client-transport-security: {certfile: c}",
		refusal: "f: client-transport-security.certfile: unknown"},
	{args: "serve --config-file f", file: "client-transport-security: on", refusal: "unknown"},
	{args: "serve --config-file f", file: "peer-transport-security: {allowed-cn: [a]}", refusal: "cluster.toml"},
	{args: "serve --config-file f", file: "{key-file: a, client-transport-security: {key-file: b}}", refusal: "twice"},
	{args: "serve --config-file f", file: "name: {a: b}", refusal: "nested"},
	{args: "serve --config-file f", file: "name: a\nname: b", refusal: "specify a YAML file"},
	{args: "serve --config-file f", file: "text", refusal: "specify a YAML file"},
	{args: "serve --config-file f", file: "---\nname: a\n...\n---\n# end\n", want: "serve --name=a"},
	{args: "serve --config-file f", file: "# empty\n", want: "serve"},
	{args: "serve --config-file f", file: "---\nname: a\n---\nauto-tls: true", refusal: "after the first"},
	{args: "serve --config-file f", file: "---\n---\nauto-tls: true", refusal: "after the first"},
	{args: "serve --config-file f", file: "name: a\n...\nauto-tls: true", refusal: "after the first"},
	{args: "serve --config-file f", file: "  name: a\nauto-tls: true", refusal: "after the first"},
	{args: "serve --config-file f", file: "{name: a}\n{auto-tls: true}", refusal: "after the first"},
	{args: "serve --config-file f", file: "trusted-ca-file: [a, b]", refusal: "takes one value"},
	{args: "serve --config-file f", file: "allowed-cn: [system: a]", refusal: "nested item"},
	{args: "serve --config-file f", file: "allowed-cn: ['']", refusal: "only empty items"},
	{args: "serve --config-file f", environ: "ETCD_CONFIG_FILE=g", refusal: "conflicts with --config-file"},
	{args: "serve --config-file g --config-file f", refusal: "only one file"},
	{args: "serve --host-whitelist ,", refusal: "only empty items"},
	{args: "serve --self-signed-cert-validity=2", want: "serve --self-signed-cert-validity=2",
		warning: "no effect without --auto-tls"},

	{args: "serve --key-file a --key-file b", environ: "ETCD_KEY_FILE=b", want: "serve --key-file=b",
		warning: "only the last value applies"},
	{args: "serve --log-outputs a --log-outputs b", want: "serve --log-outputs=a,b"},
	{args: "serve --cors a --cors a", want: "serve --cors=a"},
	{args: "serve --cors * --cors a", refusal: "--cors=*,a"},
	{args: "serve --cors a --cors=", refusal: "is repeated"},
	{args: "serve --client-cert-allowed-cn a -client-cert-allowed-cn b", refusal: "--client-cert-allowed-cn=a,b"},
	{args: "serve --listen-client-urls http://[::1]:1 --listen-client-urls https://[::1]:1", refusal: "commas"},
	{args: "serve --listen-metrics-urls http://[::]:1 --listen-metrics-urls http://[::1]:1", refusal: "commas"},
	{args: "serve --listen-client-urls unix:s --listen-client-urls http://[::1]:1",
		want: "serve --listen-client-urls=unix:s,http://[::1]:1"},

	{args: "serve --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s " +
		"--feature-gates=InitialCorruptCheck=true --enable-v2=false --experimental-enable-distributed-tracing",
		want: "serve --watch-progress-notify-interval=5s --enable-distributed-tracing"},
	{args: "serve", environ: "ETCD_EXPERIMENTAL_WARNING_APPLY_DURATION=1s", want: "serve --warning-apply-duration=1s"},
	{args: "serve --config-file f", file: "{experimental-warning-apply-duration: 5, proxy: 'off'}",
		want: "serve --warning-apply-duration=5ns"},
	{args: "serve --experimental-memory-mlock", refusal: "--experimental-memory-mlock: not supported"},
	{args: "serve --config-file none", refusal: "specify a file that this user can read"},
}

func TestResolve(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, test := range resolutions {
		if err := os.WriteFile("f", []byte(test.file), 0o600); err != nil {
			t.Fatal(err)
		}
		r, err := Resolve(strings.Fields(test.args), strings.Fields(test.environ))
		warnings := strings.Join(r.Warnings, "\n")
		if test.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), test.refusal) || strings.Contains(err.Error(), "\n") {
				t.Errorf("%+v: %v", test, err)
			}
		} else if err != nil || strings.Join(r.Args, " ") != test.want || (warnings == "") != (test.warning == "") ||
			!strings.HasSuffix(warnings, test.warning) && !strings.HasPrefix(warnings, test.warning) {
			t.Errorf("%+v:\n%+v, %v", test, r, err)
		}
	}
}

// No setting is dropped silently: each reaches a frontend, is refused, or causes a warning if it is not for security.
func TestNoSettingIsIgnored(t *testing.T) {
	for _, command := range []string{"serve", "replica", "local"} {
		for _, s := range All() {
			r, err := Resolve([]string{command}, []string{s.Variable() + "=missing"})
			harmless := !s.security && s.Instead == "" && (command == "local" || len(r.Warnings) > 0)
			if err == nil && !harmless && r.Args[len(r.Args)-1] != "--"+s.Flag+"=missing" {
				t.Errorf("%s ignores %s", command, s.Variable())
			}
		}
	}
}

func TestSavedFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "etcd.yaml")
	const text = "# a frontend\nname: \"front1\"\nclient-transport-security:\n  cert-file: \"Süd.crt\"\n"
	textfiletest.Saved(t, "--config-file", text, func(data []byte) (string, error) {
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
		settings, problems := readFile(file)
		return fmt.Sprint(settings), errors.Join(problems...)
	})
}
