package front

import (
	"bytes"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

// Sync replaces a client's endpoints by the member list. Vault calls it once, when it starts. A client that does so
// while one frontend restarts must still be able to fail over to that frontend, as it can with a member of etcd.
func TestSyncDuringARestartKeepsTheFrontend(t *testing.T) {
	long(t)
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	port := verifiedtest.Listen(t) // of b after its restart
	url := "http://" + port.Addr().String()
	a := serve(t, Options{Store: stores[0], Name: "a"})
	b := serve(t, Options{Store: stores[1], Name: "b", Advertise: []string{url}})
	wait.Until(t, "two frontends are registered", func() bool { return len(stores[0].Frontends()) == 2 })
	b.Close()
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{a.url, url}, Logger: quiet}))
	defer client.Close()
	if err := client.Sync(ctx); err != nil {
		t.Fatal(err)
	}
	again := must(New(Options{Store: stores[1], Name: "b"}))
	defer again.Close()
	go again.Serve(port)
	a.Close()
	if _, err := client.Get(ctx, "k"); err != nil {
		t.Errorf("%s serves, but the client has only %v: %v", url, client.Endpoints(), err)
	}
}

func TestAnnouncements(t *testing.T) {
	self := store.Frontend{Key: [32]byte{1}, URLs: []string{"http://new:1"}}
	current, moved := []store.Frontend{self}, []store.Frontend{{Key: self.Key, URLs: []string{"http://old:1"}}}
	full := make([]store.Frontend, store.MaxFrontends)
	full[7].Key = [32]byte{7}
	for i, test := range []struct {
		version int
		list    []store.Frontend
		after   time.Duration
		want    store.Request
	}{
		{0, nil, time.Hour, nil}, {1, current, time.Second, nil}, {1, current, announceEvery, store.Announce(self)},
		{2, nil, 0, store.Announce(self)}, {2, current, time.Hour, nil}, {2, moved, time.Second, nil},
		{2, moved, time.Hour, store.Announce(self)}, {2, full, 0, store.AnnounceReplacing(self, full[7].Key)},
	} {
		c := &config.Cluster{ApplicationVersion: test.version, Clients: [][32]byte{{}, self.Key}}
		if got := announcement(self, test.list, c, test.after); !bytes.Equal(got, test.want) {
			t.Errorf("%d: %x, want %x", i, got, test.want)
		}
	}
}
