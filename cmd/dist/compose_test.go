package main

import (
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/primebft/prime/internal/lab/wait"
)

// composeFile has the parts of a Compose file that decide how its containers run.
type composeFile struct {
	Services map[string]composeService
	Secrets  map[string]struct{ File string }
}

type composeService struct {
	Entrypoint, Command, Volumes, Tmpfs []string
	ReadOnly                            bool `json:"read_only"`
	Environment                         map[string]string
	Secrets                             []struct{ Source, Target string }
	Healthcheck                         struct{ Test []string }
	Networks                            map[string]struct{ Aliases []string }
}

// composeUser is PRIME_USER.
const composeUser = "1000:1000"

// TestComposeEtcd runs the containers of the prime-etcd example from the image, until its frontends serve a put.
func TestComposeEtcd(t *testing.T) {
	e := newEngine(t)
	if e == nil {
		return
	}
	top := example(t, "compose")
	dir := filepath.Join(top, "etcd")
	_, readme, _ := strings.Cut(read(t, filepath.Join(top, "README.md")), "## prime-etcd")
	must(t, "sh", "-ec", `cd "$1"; `+regexp.MustCompile(`(?m)^mkdir .*`).FindString(readme)+`; chown -R $2 .`,
		"sh", dir, composeUser)
	setup := &container{name: "init", user: composeUser, mounts: []string{"rw:" + dir + ":/here"}}
	e.connect(setup)
	line := "prime-etcd " + regexp.MustCompile(`init --dir .*`).FindString(readme)
	if text, err := e.exec(setup, strings.Fields(line)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", line, err, text)
	}

	var file composeFile
	if err := yaml.Unmarshal([]byte(read(t, filepath.Join(dir, "compose.yaml"))), &file); err != nil {
		t.Fatal(err)
	}
	containers := map[string]*container{}
	for name := range file.Services {
		containers[name] = file.container(t, dir, name)
		e.connect(containers[name])
	}
	first := "http://" + joinClients(e, containers["front1"], file.Services["front1"], 1)
	second := "http://" + joinClients(e, containers["front2"], file.Services["front2"], 2)
	for _, c := range containers {
		e.start(c)
	}
	confirmFirstStart(e, readme, containers, "%s")
	request(t, nil, first+":2381/readyz", "")
	servesPut(t, nil, first+":2379", second+":2379")
	if c, err := net.Dial("tcp", containers["front1"].address+":2379"); err == nil {
		c.Close()
		t.Error("a frontend listens in the replicas' network")
	}
	wait.For(t, func() error {
		_, err := output(e.exec(containers["r1"], file.Services["r1"].Healthcheck.Test[1:]...))
		return err
	})
	hasMonitoredMetrics(t, request(t, nil, first+":2381/metrics", ""))
}

// confirmFirstStart runs the README's prime first-start in the replicas' containers, whose names have a format.
func confirmFirstStart(e *engine, readme string, containers map[string]*container, format string) {
	e.t.Helper()
	command := strings.Fields(regexp.MustCompile(`/usr/bin/prime first-start [^;]*`).FindString(readme))
	if len(command) == 0 {
		e.t.Fatal("the README does not confirm the first start")
	}
	for _, r := range []string{"r1", "r2", "r3", "r4"} {
		wait.For(e.t, func() error {
			_, err := output(e.exec(containers[fmt.Sprintf(format, r)], command...))
			return err
		})
	}
}

// joinClients gives the nth frontend a link to the network "clients", makes its aliases resolve, and returns its
// address there.
func joinClients(e *engine, c *container, s composeService, n int) string {
	host, address := fmt.Sprint("198.51.100.", 4*n+1), fmt.Sprint("198.51.100.", 4*n+2)
	must(e.t, "sh", "-ec", `ip link add $2 type veth peer name eth1 netns $1; ip address add $3/30 dev $2
		ip link set $2 up; ip -n $1 address add $4/30 dev eth1; ip -n $1 link set eth1 up; echo $4 $5 >>"$6"`,
		"sh", c.address, c.name, host, address, strings.Join(s.Networks["clients"].Aliases, " "), e.hosts)
	return address
}

// The example's frontends have no authentication, so a replica that could reach one would have full access.
func TestComposeIsolatesFrontends(t *testing.T) {
	var file composeFile
	if err := yaml.Unmarshal([]byte(read(t, "../../examples/compose/etcd/compose.yaml")), &file); err != nil {
		t.Fatal(err)
	}
	for name, s := range file.Services {
		clients, joined := s.Networks["clients"]
		if joined != (s.Command[0] == "serve") || len(s.Networks) == 0 {
			t.Errorf("%s is in the networks %v", name, s.Networks)
		}
		if joined && (len(clients.Aliases) != 1 ||
			s.Environment["ETCD_LISTEN_CLIENT_URLS"] != "http://"+clients.Aliases[0]+":2379") {
			t.Errorf("%s does not listen only at its alias in the clients' network", name)
		}
	}
}

// container translates a service whose paths are relative to dir.
func (f composeFile) container(t *testing.T, dir, name string) *container {
	s := f.Services[name]
	if !s.ReadOnly {
		t.Errorf("%s has a writable root", name)
	}
	c := &container{name: name, user: composeUser, command: slices.Concat(s.Entrypoint, s.Command)}
	for variable, value := range s.Environment {
		c.env = append(c.env, variable+"="+value)
	}
	for _, volume := range s.Volumes {
		c.mounts = append(c.mounts, "rw:"+filepath.Join(dir, volume))
	}
	for _, target := range s.Tmpfs {
		source := t.TempDir()
		must(t, "chmod", "1777", source)
		c.mounts = append(c.mounts, "rw:"+source+":"+target)
	}
	for _, secret := range s.Secrets {
		source := f.Secrets[secret.Source].File
		if strings.HasSuffix(source, ".key") && filepath.Base(filepath.Dir(source)) != name {
			t.Errorf("%s gets the key %s", name, source)
		}
		c.mounts = append(c.mounts, fmt.Sprintf("ro:%s:/run/secrets/%s", filepath.Join(dir, source), secret.Target))
	}
	return c
}

// hasMonitoredMetrics checks that a frontend has each metric that the alerts and the dashboard use.
func hasMonitoredMetrics(t *testing.T, metrics string) {
	t.Helper()
	// A healthy frontend without TLS has no series of these, so they are looked up in its source.
	conditional := []string{"prime_etcd_liar", "etcd_debugging_server_alarms",
		"prime_etcd_certificate_expiry_timestamp_seconds"}
	used := read(t, "../../examples/monitoring/alerts.yml") + read(t, "../../examples/monitoring/dashboard.json")
	names := regexp.MustCompile(`\b(prime_etcd|etcd|grpc_server)_\w+`).FindAllString(used, -1)
	if len(names) < 10 {
		t.Fatalf("the alerts and the dashboard use only %q", names)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if slices.Contains(conditional, name) {
			must(t, "git", "grep", "-qF", `"`+name+`"`, "--", "../prime-etcd", ":!../prime-etcd/*_test.go")
		} else if !strings.Contains(metrics, "\n"+name+" ") && !strings.Contains(metrics, "\n"+name+"{") {
			t.Errorf("an alert or a panel uses %s, which the frontend does not have", name)
		}
	}
}
