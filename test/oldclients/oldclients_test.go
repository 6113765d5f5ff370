// Package oldclients tests in virtual time which programs get translated configurations. It sends the requests of
// released programs itself; test/releases runs the real ones.
package oldclients

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/primetest"
)

// The protocol names that released clients offer.
var (
	release2 = []string{"prime-client"}
	release4 = []string{"prime-query", "prime-client"}
	release5 = []string{"prime-batch", "prime-query", "prime-client"}
)

func echo(r app.Record) []byte { return r.Payload }

// fixture is a cluster, and one key that all programs use to connect to r1.
type fixture struct {
	*primetest.Cluster[app.Func]
	t    *testing.T
	key  ed25519.PrivateKey
	cert *x509.Certificate // template of the key's certificate; nil is that of the Go library
}

// run runs a test with a cluster of rules 6.
func run(t *testing.T, test func(*fixture)) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(t, func(int, string) (app.Func, error) { return echo, nil },
			primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Rules = 6 }))
		test(&fixture{Cluster: c, t: t, key: client.NewKey()})
	})
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) change(settings ...string) { f.Reconfigure(config.Edits{Settings: settings}) }

func (f *fixture) dial(protocols ...string) *tls.Conn {
	r := f.Config().Replicas[0]
	cert, err := clientwire.Certificate(f.key)
	f.check(err)
	if f.cert != nil {
		cert.Certificate[0], err = x509.CreateCertificate(rand.Reader, f.cert, f.cert, f.key.Public(), f.key)
		f.check(err)
	}
	raw, err := address.Dial(f.t.Context(), r.ClientAddress)
	f.check(err)
	f.t.Cleanup(func() { raw.Close() })
	cfg := clientwire.ClientTLS(cert, r.PublicKey)
	cfg.NextProtos = protocols
	return tls.Client(raw, cfg)
}

// connect opens a client connection, and waits for Welcome or Reject.
func (f *fixture) connect(protocols []string) (disconnect func()) {
	conn := f.dial(protocols...)
	_, err := conn.Write(clientwire.AppendHello(nil, clientwire.Hello{Version: 1, Cluster: f.Config().ID}))
	f.check(err)
	_, err = conn.Read(make([]byte, 1))
	f.check(err)
	go func() {
		_, _ = io.Copy(io.Discard, conn) // until the replica ends the session
		conn.Close()
	}()
	return func() {
		conn.Close()
		synctest.Wait()
	}
}

// ask sends requests on a new operator connection, and returns the change in the last response.
func (f *fixture) ask(requests ...string) []byte {
	conn := f.dial("prime-operator")
	var response struct{ Change json.RawMessage }
	for _, request := range requests {
		size := uint32(len(request))
		_, err := conn.Write(append(binary.LittleEndian.AppendUint32(nil, size), request...))
		f.check(err)
		f.check(binary.Read(conn, binary.LittleEndian, &size))
		text := make([]byte, size)
		_, err = io.ReadFull(conn, text)
		f.check(err)
		f.check(json.Unmarshal(text, &response))
	}
	return response.Change
}

func chain(after int) string { return fmt.Sprintf(`{"version":1,"ask":"chain","after":%d}`, after) }
func read(digest [32]byte) string {
	return fmt.Sprintf(`{"version":1,"ask":"read","digest":"%x"}`, digest)
}

// want checks the protocol version of the configuration in the last response, and returns that configuration.
func (f *fixture) want(rules int, who string, requests ...string) config.Cluster {
	f.t.Helper()
	d, err := reconfig.ParseDocument(f.ask(requests...))
	f.check(err)
	if d.Change.Next.Rules != rules {
		f.t.Errorf("%s got rules %d, want %d", who, d.Change.Next.Rules, rules)
	}
	return d.Change.Next
}

func TestOldClientsGetTranslations(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, func(f *fixture) {
		f.change("limits.sessions=20000")
		f.connect(release4)
		f.want(6, "a frontend of release 4 under rules 6", chain(1))
		f.change("rules=8")
		for i := range 5 { // replicas archive the first changes
			f.change(fmt.Sprint("limits.sessions=", 20001+i))
		}
		for rules, protocols := range map[int][]string{2: release2, 5: release4, 7: release5} {
			f.key = client.NewKey()
			f.want(8, "a tool", chain(2))
			f.connect(protocols)
			f.want(min(rules, 6), protocols[0], chain(1))
			for after := 2; after < 8; after++ {
				f.want(rules, protocols[0], chain(after))
			}
		}
	})
}

// TestOtherImplementationsGetOriginals: a client that follows the specification of release 5 gets the signed document,
// whichever protocol names it offers.
func TestOtherImplementationsGetOriginals(t *testing.T) {
	run(t, func(f *fixture) {
		f.change("rules=8")
		original := string(f.ask(chain(1)))
		for _, name := range []string{"client", "prime"} {
			f.cert = &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(),
				NotAfter: time.Now().AddDate(10, 0, 0)}
			for _, protocols := range [][]string{nil, release2, release4, release5} {
				f.key = client.NewKey()
				f.connect(protocols)
				if got := string(f.ask(chain(1))); got != original || got == "" {
					f.t.Errorf("CN=%s with %q did not get the original", name, protocols)
				}
			}
		}
	})
}

func TestTranslationsEndWithTheOldClient(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, func(f *fixture) {
		f.change("rules=7")
		f.connect(release4)()
		f.want(5, "an old client between two connections", chain(1))
		f.connect(release5)
		f.want(7, "an upgraded client", chain(1))

		f.change("clients=none", "readers=none")
		f.key = client.NewKey()
		f.connect(release4)()
		f.want(5, "a removed client", chain(2))
		<-time.After(15 * time.Second)
		f.want(7, "the key of a stopped client", chain(2))
	})
}

func TestKeySharedWithOldClient(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, func(f *fixture) {
		for i, start := range []func(){func() { f.ask(read(f.Config().Digest())) }, func() { f.connect(release5) }} {
			start()
			f.change("rules=7", fmt.Sprint("limits.sessions=", 20000+i))
			f.connect(release4)
			f.want(7, "a running program of release 5", chain(1+i))
			<-time.After(3 * time.Second)
			start()
			f.want(7, "a late follower of release 5", read([32]byte{}), chain(1+i))
			f.want(5, "the old client", chain(1+i))
			f.key = client.NewKey()
		}

		f.connect(release4)
		running := f.Config()
		d := operator.Following(f.t.Context(), &config.Cluster{Replicas: running.Replicas[:1]}, f.key, running.Epoch-1)
		if d == nil || d.Change.Next.Digest() != running.Digest() {
			f.t.Error("a current program did not get the original")
		}

		peer, err := config.Load(f.Dir(2))
		f.check(err)
		f.key = peer.Key
		f.connect(release4)
		f.want(7, "a replica of release 5", chain(1))
	})
}

// TestStartFromTranslation: current programs start from a translation of the running epoch or an earlier one. A
// follower saves the original, and a client keeps the file readable for the old client.
func TestStartFromTranslation(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	run(t, func(f *fixture) {
		exported := reconfig.TranslateCluster(f.Config(), 5)
		f.change("limits.sessions=20000")
		f.startFrom(exported)
		for rules, protocols := range map[int][]string{5: release4, 7: release5} {
			f.key = client.NewKey()
			f.change("rules=8", "limits.sessions=20001")
			f.connect(protocols)
			translated := f.want(rules, "the old client", chain(int(f.Config().Epoch)-1))
			f.startFrom(translated)
			f.change("limits.sessions=20000")
			f.startFrom(translated)
		}
	})
}

func (f *fixture) startFrom(translated config.Cluster) {
	ctx, cancel := context.WithTimeout(f.t.Context(), wait.Timeout)
	defer cancel()
	running, err := survey.Find(ctx, translated, nil)
	if f.check(err); running.Digest() != f.Config().Digest() {
		f.t.Errorf("a tool found epoch %d of %s", running.Epoch, running.Name)
	}
	var entered atomic.Bool
	onChange := func(c config.Cluster) { entered.Store(c.Digest() == running.Digest()) }
	for name, open := range map[string]func(file string) (io.Closer, error){
		"client": func(file string) (io.Closer, error) {
			cfg := client.FromCluster(translated, f.key)
			cfg.ClusterFile, cfg.OnChange = file, onChange
			return client.Dial(ctx, cfg)
		},
		"follower": func(file string) (io.Closer, error) {
			cfg := follow.Config{Cluster: translated, Key: f.key, ClusterFile: file, OnChange: onChange}
			return follow.Open(ctx, cfg, app.Func(echo))
		},
	} {
		file := filepath.Join(f.t.TempDir(), config.ClusterFile)
		f.check(os.WriteFile(file, translated.Encode(), 0o600))
		entered.Store(false)
		program, err := open(file)
		f.check(err)
		defer program.Close()
		wait.Until(f.t, "the "+name+" to find the original", entered.Load)
		want := running.Cluster
		if name == "client" {
			if want = translated; want.Epoch < running.Epoch {
				want = reconfig.TranslateCluster(running.Cluster, translated.Rules)
			}
		}
		if saved, err := config.LoadCluster(file); err != nil || saved.Digest() != want.Digest() {
			f.t.Errorf("the %s saved epoch %d with rules %d, want epoch %d with rules %d: %v", name, saved.Epoch,
				saved.Rules, want.Epoch, want.Rules, err)
		}
	}
}
