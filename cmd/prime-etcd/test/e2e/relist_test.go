package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// apiServer is a kube-apiserver.
type apiServer struct {
	t               *testing.T
	dir, url, token string
}

func startAPIServer(t *testing.T, endpoints []string) *apiServer {
	port := must(ports.Reserve(1))
	a := &apiServer{t, t.TempDir(), fmt.Sprint("https://127.0.0.1:", port), rand.Text()}
	check(t, os.WriteFile(filepath.Join(a.dir, "tokens"), []byte(a.token+",admin,admin,system:masters\n"), 0o600))
	check(t, exec.Command("openssl", "genrsa", "-out", filepath.Join(a.dir, "key")).Run())
	cmd := exec.Command(filepath.Join(kubernetes(t), "kube-apiserver"), strings.Fields(fmt.Sprintf(
		`--etcd-servers %s --secure-port %d --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --cert-dir .
		--endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 --token-auth-file tokens
		--service-account-issuer https://example.invalid --service-account-key-file key
		--service-account-signing-key-file key`, strings.Join(endpoints, ","), port))...)
	cmd.Dir = a.dir
	proctest.Start(t, cmd)
	check(t, wait.Poll(testcluster.Within(t), func() error {
		<-time.After(time.Second)
		_, err := a.call(http.MethodGet, "/readyz", "")
		return err
	}))
	return a
}

func (a *apiServer) call(method, path, body string) (string, error) {
	certificate, err := os.ReadFile(filepath.Join(a.dir, "apiserver.crt"))
	if err != nil {
		return "", err
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}, DisableKeepAlives: true}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(certificate)
	request := must(http.NewRequestWithContext(a.t.Context(), method, a.url+path, strings.NewReader(body)))
	request.Header.Set("Authorization", "Bearer "+a.token)
	response, err := transport.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s %s: %s: %s", method, path, response.Status, text)
	}
	return string(text), err
}

// lists returns a line for each watch cache, with the number of times that it has listed its resource.
func (a *apiServer) lists() []string {
	return regexp.MustCompile(`(?m)^apiserver_watch_cache_initializations_total.*$`).FindAllString(
		must(a.call(http.MethodGet, "/metrics", "")), -1)
}

// keepWriting creates config maps until stop is called.
func (a *apiServer) keepWriting() (stop func()) {
	var writing sync.WaitGroup
	done := make(chan struct{})
	writing.Go(func() {
		for n := 1; ; n++ {
			if _, err := a.call(http.MethodPost, "/api/v1/namespaces/kube-system/configmaps",
				fmt.Sprintf(`{"metadata": {"name": "map-%d"}}`, n)); err != nil {
				a.t.Error(err)
			}
			select {
			case <-time.After(200 * time.Millisecond):
			case <-done:
				a.t.Logf("%d writes", n)
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(done)
		writing.Wait()
	})
}

// rejuvenateAll runs one cycle of prime rejuvenate. Its script has the test restart each replica.
func rejuvenateAll(s *site, c *testcluster.Cluster) {
	cmd := script(s.t.Context(), s.prime().Path, "rejuvenate", "--dir", ".", "--once", "--command",
		`echo "$PRIME_REPLICA" >turn.new && mv turn.new turn && while [ -e turn ]; do sleep 0.2; done`)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, s.t.Output(), s.t.Output()
	check(s.t, cmd.Start())
	for range c.Replicas {
		var id int
		check(s.t, wait.Poll(testcluster.Within(s.t), func() error {
			name, _ := os.ReadFile(s.path("turn"))
			_, err := fmt.Sscanf(string(name), "r%d", &id)
			return err
		}))
		c.Replica(id).Stop()
		s.run("prime recover --dir r%d --why rejuvenation", id)
		check(s.t, c.Replica(id).Restart())
		check(s.t, os.Remove(s.path("turn")))
	}
	check(s.t, cmd.Wait())
}

// An API server lists a resource again if the watch of its cache ends and cannot be resumed.
func TestAPIServerListsNothingAgain(t *testing.T) {
	if os.Getenv("PRIME_ETCD_RELIST") == "" {
		t.Skip("depends on real time: make etcd-relist runs it")
	}
	prime, c := buildPrime(t), testcluster.Start(t, testcluster.Options{Unserved: true})
	s := &site{t: t, dir: c.Dir, prime: prime}
	for _, r := range c.Replicas {
		r.Stop()
		delayClients(t, r.Folder)
		check(t, r.Again(testcluster.Within(t)))
	}
	check(t, c.Serve(testcluster.Within(t), c.Fronts[0]))
	a := startAPIServer(t, c.Endpoints())
	before, stop := a.lists(), a.keepWriting()
	defer stop()

	rejuvenateAll(s, c)
	c.Replica(1).Stop()
	s.run("prime keygen --dir new --id 1 --base-port %d", must(ports.Reserve(2)))
	s.run("prime change --dir . --operator-key operator.key --yes --replace-replica new/r1.public.toml")
	s.run("prime join --dir new --app etcd --preset local --running cluster.toml")
	delayClients(t, s.path("new"))
	check(t, s.start("replica", "new", "--admin", "off").Ready(testcluster.Within(t)))
	<-time.After(10 * time.Second) // a cache waits before it lists again
	stop()
	if after := a.lists(); !slices.Equal(after, before) {
		t.Fatalf("lists before:\n%s\nand after:\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	if log := must(os.ReadFile(s.path("front1/" + procs.LogFile))); strings.Contains(string(log), "no quorum") {
		t.Fatalf("the frontend has ended the watches:\n%s", log)
	}
	t.Logf("none of %d watch caches has listed again in %d epochs", len(before), must(c.Status(t.Context(), 2)).Epoch)

	// The metric must be able to show a failure.
	c.Replica(2).Stop()
	c.Replica(3).Stop()
	<-time.After(50 * time.Second) // a cache tries for 30 s to resume its watch
	check(t, errors.Join(c.Replica(2).Restart(), c.Replica(3).Restart()))
	check(t, wait.Poll(testcluster.Within(t), func() error {
		if <-time.After(time.Second); slices.Equal(a.lists(), before) {
			return errors.New("no cache lists again after the loss of the quorum")
		}
		return nil
	}))
}

// oneWay is the delay between frontends and replicas.
const oneWay = 100 * time.Millisecond

// delayClients moves the client port of a stopped replica, and puts a relay with a delay in its place.
func delayClients(t *testing.T, dir string) {
	cfg, file := must(config.Load(dir)), filepath.Join(dir, config.NodeFile)
	moved := fmt.Sprint("127.0.0.1:", must(ports.Reserve(1)))
	text := regexp.MustCompile(`(?m)^listen_clients.*$`).ReplaceAll(must(os.ReadFile(file)), nil)
	check(t, os.WriteFile(file, fmt.Appendf(nil, "listen_clients = %q\n%s", moved, text), 0o600))
	l := must(net.Listen("tcp", cfg.Cluster.Replicas[cfg.Node.ID-1].ClientAddress))
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			time.AfterFunc(2*oneWay, func() { // TCP's handshake
				replica, err := net.Dial("tcp", moved)
				if err != nil {
					client.Close()
					return
				}
				go copyLater(client, replica)
				copyLater(replica, client)
			})
		}
	}()
}

func copyLater(to, from net.Conn) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() {
		defer close(chunks)
		for buffer := make([]byte, 64<<10); ; {
			n, err := from.Read(buffer)
			if chunks <- (chunk{slices.Clone(buffer[:n]), time.Now().Add(oneWay)}); err != nil {
				return
			}
		}
	}()
	defer to.Close()
	for c := range chunks {
		<-time.After(time.Until(c.due))
		_, _ = to.Write(c.data) // the other direction notices a failure
	}
}
