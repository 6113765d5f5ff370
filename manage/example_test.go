package manage_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// An operator changes a setting of a running cluster.
func ExampleCluster_Reconfigure() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := must(os.MkdirTemp("", "manage-example"))
	defer os.RemoveAll(dir)
	operator := newKey()
	replica := create(dir, 0, 1, operator).start(1)
	defer replica.CloseNow()

	cluster := manage.Cluster{Dir: dir}
	change := manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}}
	result, err := cluster.Reconfigure(ctx, change, operator)
	if err != nil {
		log.Fatal(err)
	}
	for _, difference := range result.Differences {
		fmt.Println(difference)
	}
	fmt.Println(result.Summary)
	// Output:
	// epoch: 1 → 2
	// limits.sessions: 65536 → 20000
	// epoch 2 is running
}

// A backup of one cluster is restored into a new cluster.
func ExampleCluster_Restore() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := must(os.MkdirTemp("", "manage-example"))
	defer os.RemoveAll(dir)
	oldDir, newDir, file := filepath.Join(dir, "old"), filepath.Join(dir, "new"), filepath.Join(dir, "backup")
	operator := newKey()
	old := create(oldDir, 0, 1, operator)
	replica := old.start(1)
	old.submit(ctx, "saved")

	if _, err := (manage.Cluster{Dir: oldDir}).Backup(ctx, file, manage.BackupOptions{Key: old.key}); err != nil {
		log.Fatal(err)
	}
	replica.CloseNow()

	fresh := create(newDir, 0, 1, operator)
	restored, err := manage.Cluster{Dir: newDir}.Restore(ctx, file, manage.RestoreOptions{Trust: oldDir}, operator)
	if err != nil {
		log.Fatal(err)
	}
	replica = fresh.start(1)
	defer replica.CloseNow()
	fmt.Println(restored.Outcome, "in epoch", restored.Next.Epoch)
	fmt.Printf("%s\n", fresh.submit(ctx, " and restored"))
	// Output:
	// restored in epoch 2
	// saved and restored
}

// text is an application that appends each update to its state, and returns the state.
type text struct{ state string }

func (a *text) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i, record := range batch {
		if record.Update() {
			a.state += string(record.Payload)
			results[i] = []byte(a.state)
		}
	}
	return results
}

func (a *text) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte(a.state)), nil }

func (a *text) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	a.state = string(state)
	return err
}

// local is a cluster on free loopback ports.
type local struct {
	dir            string
	key            ed25519.PrivateKey // of the only client and reader
	peers, clients []net.Listener
}

// create does what prime init does, for 3f+1 replicas and the given operators.
func create(dir string, f, quorum int, keys ...ed25519.PrivateKey) *local {
	l := &local{dir: dir, key: client.NewKey()}
	listed := [][32]byte{client.PublicKey(l.key)}
	c := config.Cluster{Name: "example", F: f, Clients: listed, Readers: listed, Limits: config.DefaultLimits()}
	for id := 1; id <= 3*f+1; id++ {
		c.Replicas = append(c.Replicas, l.listen(id))
	}
	must(config.Create(dir, c, config.Local()))
	operators := manage.Operators{Quorum: quorum}
	for _, key := range keys {
		operators.Keys = append(operators.Keys, key.Public().(ed25519.PublicKey))
	}
	if err := manage.InstallOperators(dir, operators); err != nil {
		log.Fatal(err)
	}
	return l
}

// listen opens the sockets of one more replica.
func (l *local) listen(id int) config.Replica {
	peers, clients := must(net.Listen("tcp", "127.0.0.1:0")), must(net.Listen("tcp", "127.0.0.1:0"))
	l.peers, l.clients = append(l.peers, peers), append(l.clients, clients)
	return config.Replica{ID: id, PeerAddress: peers.Addr().String(), ClientAddress: clients.Addr().String()}
}

// start opens the replica in directory rN.
func (l *local) start(n int) *prime.Replica {
	cfg := must(prime.LoadConfig(filepath.Join(l.dir, fmt.Sprint("r", n))))
	return must(prime.Open(cfg, new(text), prime.WithListeners(l.peers[n-1], l.clients[n-1])))
}

// submit returns the result of one update of the cluster's client.
func (l *local) submit(ctx context.Context, update string) []byte {
	cluster := must(config.LoadCluster(filepath.Join(l.dir, config.ClusterFile)))
	conn := must(client.Dial(ctx, client.FromCluster(cluster, l.key)))
	defer conn.Close()
	return must(conn.Submit(ctx, []byte(update))).Value
}

func newKey() ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(nil)
	return must(key, err)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
