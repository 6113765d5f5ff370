package testcluster

import (
	"context"
	"errors"
	"log/slog"
	"sync"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// homeClients maps each replica that [Open] has started to its *homeClient.
var homeClients sync.Map

// homeClient is the listed client whose home is one run of a replica. It connects when it is first used.
type homeClient struct {
	cfg  config.Config // with which the replica was opened
	lock chan struct{} // unlike a mutex, it lets virtual time advance
	conn *client.Client
}

// addHomeClient registers the client of a replica, and closes it when the replica or the test ends.
func addHomeClient(tb TB, r Replica, cfg config.Config) {
	h := &homeClient{cfg: cfg, lock: make(chan struct{}, 1)}
	homeClients.Store(r, h)
	var closing sync.WaitGroup
	testEnded := make(chan struct{})
	closing.Go(func() {
		select {
		case <-r.Done():
		case <-testEnded:
		}
		homeClients.Delete(r)
		h.lock <- struct{}{}
		defer func() { <-h.lock }()
		if h.conn != nil {
			_ = h.conn.Close()
		}
	})
	tb.Cleanup(func() {
		close(testEnded)
		closing.Wait()
	})
}

// ClientOf returns a listed client whose home is a running replica from [Open] or [Start]. Like any client, it turns to
// other replicas if its home fails. It uses the last keys of [DefaultClients], one for each replica ID.
func ClientOf(ctx context.Context, r Replica) (conn *client.Client, err error) {
	found, ok := homeClients.Load(r)
	if !ok {
		return nil, errors.New("the replica has stopped, or was not started by testcluster.Open")
	}
	h := found.(*homeClient)
	h.lock <- struct{}{}
	defer func() { <-h.lock }()
	if h.conn == nil {
		if current, err := config.Load(h.cfg.Dir); err == nil { // a configuration in code has no files
			h.cfg = current
		}
		cfg := client.FromCluster(h.cfg.Cluster, Key(DefaultClients-h.cfg.Node.ID))
		cfg.Home, cfg.Log = h.cfg.Node.ID, slog.New(slog.DiscardHandler)
		h.conn, err = client.Dial(ctx, cfg)
	}
	return h.conn, err
}

// Submit submits an update through [ClientOf] a replica.
func Submit(ctx context.Context, r Replica, payload []byte) (client.Result, error) {
	conn, err := ClientOf(ctx, r)
	if err != nil {
		return client.Result{}, err
	}
	return conn.Submit(ctx, payload)
}
