package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/ports"
)

// TestEtcdSettings: a frontend that is configured as etcd would be, by variables and then by a file.
func TestEtcdSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c, ctx := testcluster.Start(t, testcluster.Options{}), testcluster.Within(t)
	f, dir := c.Fronts[0], t.TempDir()
	cert, key, file := filepath.Join(dir, "crt"), filepath.Join(dir, "key"), filepath.Join(dir, "etcd.yml")
	client, port := certify(t, cert, key), must(ports.Reserve(2))
	url, metrics := fmt.Sprint("https://127.0.0.1:", port), fmt.Sprint("https://127.0.0.1:", port+1)
	socket := filepath.Join(must(os.MkdirTemp("", "")), "s") // a short path
	t.Cleanup(func() { os.RemoveAll(filepath.Dir(socket)) })
	restart := func(variables ...string) {
		f.Stop()
		f.Replica = must(procs.Launch("front1", 0, f.Dir, []string{testcluster.PrimeEtcd.Path(t), "serve", "--dir", f.Dir},
			append(variables, "ETCD_SERVICE_HOST=192.0.2.1", "ETCD_PORT=tcp://192.0.2.1:2379"), nil))
		check(t, f.Ready(ctx))
	}
	get := func(url string, transport *http.Transport) *http.Response {
		t.Helper()
		transport.DisableKeepAlives = true
		answer := must(transport.RoundTrip(must(http.NewRequestWithContext(ctx, "GET", url, nil))))
		if answer.Body.Close(); answer.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", url, answer.Status)
		}
		return answer
	}

	restart("ETCD_LISTEN_CLIENT_URLS="+url+",unix://"+socket, "ETCD_LISTEN_METRICS_URLS="+metrics, "ETCD_NAME=ada",
		"ETCD_CERT_FILE="+cert, "ETCD_KEY_FILE="+key, "ETCD_TLS_MAX_VERSION=TLS1.2", "ETCD_LOG_FORMAT=json")
	etcd := testcluster.ClientWith(t, clientv3.Config{Endpoints: []string{url}, TLS: client.Clone()})
	if self := must(etcd.MemberList(ctx)).Members[0]; self.Name != "ada" || !slices.Equal(self.ClientURLs, []string{url}) {
		t.Error(self)
	}
	if got := get(metrics+"/metrics", &http.Transport{TLSClientConfig: client}).TLS.Version; got != tls.VersionTLS12 {
		t.Error(tls.VersionName(got))
	}
	get("http://front/readyz", &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", socket)
	}})
	log := string(must(os.ReadFile(filepath.Join(f.Dir, procs.LogFile))))
	if !strings.Contains(log, `"msg":"serving etcd clients"`) || strings.Contains(log, "unrecognized") {
		t.Error(log)
	}

	check(t, os.WriteFile(file, []byte("listen-client-urls: "+url+"\ndata-dir: "+filepath.Join(dir, "data")+
		"\nclient-transport-security:\n  auto-tls: true\n"), 0o600))
	restart("ETCD_CONFIG_FILE=" + file)
	state := get(url+"/health", &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}).TLS
	check(t, state.PeerCertificates[0].VerifyHostname("127.0.0.1"))

	replica := testcluster.PrimeEtcd.Command(t, "replica", "--dir", filepath.Join(c.Dir, "r1"))
	replica.Env = append(replica.Environ(), "ETCD_PEER_CLIENT_CERT_AUTH=true")
	refusedBy(t, replica, 2, "ETCD_PEER_CLIENT_CERT_AUTH: not supported")
}
