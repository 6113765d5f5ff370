package main

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// engine runs containers from the unpacked image, each with its own address, in the namespaces of one test.
type engine struct {
	t      *testing.T
	rootfs string
	hosts  string // the file that containers see as /etc/hosts
	count  int    // of addresses
}

// container is what a manifest says about one container.
type container struct {
	name    string // that resolves to its address
	address string
	user    string // UID:GID
	command []string
	env     []string
	mounts  []string // as testdata/container.sh takes them
}

// newEngine runs the test again in new network, mount and process namespaces, and returns nil when that has passed. In
// those namespaces it returns an engine.
func newEngine(t *testing.T) *engine {
	t.Helper()
	image := made(t, "prime-[0-9]*-image-"+runtime.GOARCH+".tar")
	tool(t, "skopeo", "umoci", "unshare", "setpriv", "ip")
	if os.Getenv("PRIME_ISOLATED") == "" {
		unshare := []string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"}
		probe := exec.Command("unshare", append(unshare, "ip", "link", "add", "bridge", "type", "bridge")...)
		if text, err := probe.CombinedOutput(); err != nil {
			t.Skipf("cannot create namespaces with a bridge: %v: %s", err, text)
		}
		c := exec.CommandContext(t.Context(), "unshare", append(unshare, os.Args[0], "-test.run=^"+t.Name()+"$")...)
		c.Env = append(os.Environ(), "PRIME_ISOLATED=1")
		if text, err := c.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, text)
		}
		return nil
	}
	dir := t.TempDir()
	must(t, "skopeo", "copy", "-q", "oci-archive:"+image, "oci:"+dir+"/image:x")
	must(t, "umoci", "unpack", "--image", dir+"/image:x", dir+"/bundle")
	must(t, "sh", "-ec", `mount -t tmpfs tmpfs /run; ip link set lo up
		ip link add containers type bridge; ip address add 192.0.2.254/24 dev containers; ip link set containers up`)
	e := &engine{t: t, rootfs: dir + "/bundle/rootfs", hosts: dir + "/hosts"}
	write(t, e.hosts, "127.0.0.1 localhost\n", 0o644)
	return e
}

// connect gives a container its network namespace, and makes its name resolve.
func (e *engine) connect(c *container) {
	e.count++
	c.address = fmt.Sprint("192.0.2.", e.count)
	must(e.t, "sh", "-ec", `ip netns add $1; ip link add $2 type veth peer name eth0 netns $1
		ip link set $2 master containers up; ip -n $1 address add $1/24 dev eth0
		ip -n $1 link set eth0 up; ip -n $1 link set lo up; echo $1 $3 >>"$4"`,
		"sh", c.address, fmt.Sprint("veth", e.count), c.name, e.hosts)
}

// exec returns a command that runs with a container's user, mounts and network.
func (e *engine) exec(c *container, command ...string) *exec.Cmd {
	root := filepath.Join(e.t.TempDir(), "root")
	must(e.t, "cp", "-al", e.rootfs, root)
	cmd := exec.CommandContext(e.t.Context(), "ip", slices.Concat(
		[]string{"netns", "exec", c.address, "testdata/container.sh", root, c.user, "ro:" + e.hosts + ":/etc/hosts",
			"rw:/dev/null:/dev/null"}, c.mounts, []string{"--"}, command)...)
	cmd.Env = append([]string{"PATH=/usr/bin:/usr/sbin:/bin:/sbin"}, c.env...)
	return cmd
}

// start starts a container that is connected.
func (e *engine) start(c *container) {
	if strings.HasPrefix(c.user, "0:") {
		e.t.Errorf("%s runs as root", c.name)
	}
	background(e.t, c.name, e.exec(c, c.command...))
}

// background runs a command until the test ends. The test fails if the command ends first.
func background(t *testing.T, name string, c *exec.Cmd) {
	t.Helper()
	p := proctest.Start(t, c)
	var watching sync.WaitGroup
	watching.Go(func() {
		if <-p.Ended(); t.Context().Err() == nil {
			t.Errorf("%s has ended: %v", name, p.Cmd.ProcessState)
		}
	})
	t.Cleanup(watching.Wait) // the command has the test's context, which ends first
}

// request repeats a GET, or a POST if there is a body, until the status is 200. It returns the response's body.
func request(t *testing.T, secure *tls.Config, url, body string) (response string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	wait.For(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), wait.Timeout)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			return err
		}
		resp, err := client.Do(req)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if response = string(text); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s", url, resp.Status, text)
		}
		return err
	})
	return response
}

// Requests for etcd's JSON gateway, with the key "greeting" and the value "hello" in base64.
const (
	putGreeting = `{"key":"Z3JlZXRpbmc=","value":"aGVsbG8="}`
	getGreeting = `{"key":"Z3JlZXRpbmc="}`
	greeting    = `"value":"aGVsbG8="`
)

// servesPut writes a key at one frontend, and reads it at another.
func servesPut(t *testing.T, secure *tls.Config, first, second string) {
	t.Helper()
	request(t, secure, first+"/v3/kv/put", putGreeting)
	if got := request(t, secure, second+"/v3/kv/range", getGreeting); !strings.Contains(got, greeting) {
		t.Errorf("%s does not have the key that %s has written: %s", second, first, got)
	}
}

// example copies the committed files of an example to a temporary directory.
func example(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	must(t, "sh", "-ec", `cd "../../examples/$1"; git ls-files | xargs cp --parents -t "$2"`, "sh", name, dir)
	return dir
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func write(t *testing.T, path, text string, mode os.FileMode) {
	t.Helper()
	if err := create(path, func(w io.Writer) error { _, err := io.WriteString(w, text); return err }); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}
