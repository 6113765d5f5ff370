package e2e

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/lab/wait"
)

// deposits adds up its payloads, and refuses those above a limit.
type deposits struct{ limit, balance int }

func (d *deposits) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		amount, _ := strconv.Atoi(string(r.Payload))
		if amount > d.limit {
			return []byte("refused")
		}
		d.balance += amount
		return fmt.Append(nil, d.balance)
	}).Deliver(batch)
}

func (d *deposits) Snapshot() (app.Snapshot, error) {
	return app.Bytes(fmt.Append(nil, d.balance)), nil
}

func (d *deposits) Restore(from io.Reader) error {
	_, err := fmt.Fscan(from, &d.balance)
	return err
}

// deployment is a cluster with socket applications.
type deployment struct {
	*cluster
	detach map[int]context.CancelFunc // by replica
}

// deploy kills the replicas and their applications, and starts them with a limit on deposits.
func (d *deployment) deploy(limit int, ids ...int) {
	for _, i := range ids {
		if d.Procs[i] != nil {
			d.Procs[i].Kill()
			d.detach[i]()
		}
	}
	for _, i := range ids {
		d.Spawn(i)
		d.Procs[i].WaitText("for it to attach")
		ctx, cancel := context.WithCancel(d.t.Context())
		d.detach[i] = cancel
		go func() {
			_ = remote.Serve(ctx, filepath.Join(d.DirOf(i), "app.sock"), &deposits{limit: limit}, remote.Options{})
		}()
	}
}

// deposit waits until the cluster is healthy, and checks the result of a deposit.
func (d *deployment) deposit(amount, want string) {
	d.t.Helper()
	must(d.t, "status", "--dir", d.Dir, "--wait")
	if got := strings.TrimSpace(must(d.t, "submit", "--dir", d.Dir, "--result", amount)); got != want {
		d.t.Fatalf("a deposit of %s returns %q, want %q", amount, got, want)
	}
}

// A new rule is deployed without an application version, first after kill -9 of all replicas and then by a rolling
// restart. Neither changes the acknowledged balance.
func TestChangedRuleKeepsAcknowledgedResults(t *testing.T) {
	d := &deployment{newCluster(t, "--app", "socket"), map[int]context.CancelFunc{}}
	d.deploy(1000, 1, 2, 3, 4)
	d.deposit("500", "500")
	must(t, "status", "--dir", d.Dir, "--wait") // all replicas have executed it

	d.deploy(100, 1, 2, 3, 4)
	for i := 1; i <= 4; i++ {
		wait.Within(t, patience, func() error {
			r := prime(t, nil, "status", "--dir", d.DirOf(i))
			if r.Code != 1 || !strings.Contains(r.Out, "restart this replica with the previous application") {
				return fmt.Errorf("the status of r%d has no remedy: %v", i, r)
			}
			return nil
		})
	}
	if r := prime(t, nil, "submit", "--dir", d.Dir, "--timeout", "2s", "--result", "0"); r.Code == 0 {
		t.Fatalf("the changed applications answer %q", r.Out)
	}
	d.deploy(1000, 1, 2, 3, 4)
	d.deposit("200", "700")

	for i := 4; i >= 1; i-- {
		d.deploy(100, i)
		d.deposit("0", "700")
	}
}
