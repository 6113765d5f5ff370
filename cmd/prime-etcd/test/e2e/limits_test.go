package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestLiveSettings: the limits and the quota change while frontends run, through a running and a stopped one.
func TestLiveSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c, ctx := testcluster.Start(t, testcluster.Options{Fronts: 2}), testcluster.Within(t)
	running, stopped := c.Fronts[0], c.Fronts[1]
	stopped.Stop()
	client := testcluster.Client(t, running.URL)
	var puts []clientv3.Op
	for i := range 200 {
		puts = append(puts, clientv3.OpPut(strconv.Itoa(i), ""))
	}
	wide := func() error { _, err := client.Txn(ctx).Then(puts...).Commit(); return err }
	if err := wide(); !errors.Is(err, rpctypes.ErrTooManyOps) || putLarge(ctx, client) == nil {
		t.Fatalf("the default limits are not enforced: %v", err)
	}
	refused(t, 2, "from 64 KiB to 10 MiB", "limits", "--dir", running.Dir, "--max-request-bytes", "11MiB")
	refused(t, 1, "1 KiB at least", "quota", "5", "--dir", running.Dir)
	testcluster.PrimeEtcd.Must(t, "quota", "3GiB", "--dir", running.Dir)
	testcluster.PrimeEtcd.Must(t, "limits", "--dir", stopped.Dir, "--max-txn-ops", "200")
	var got map[string]int64
	check(t, json.Unmarshal([]byte(testcluster.PrimeEtcd.Must(t, "limits", "--json", "--dir", running.Dir,
		"--max-request-bytes", "5MiB")), &got))
	if got["max_request_bytes"] != 5<<20 || got["max_txn_ops"] != 200 || got["quota_bytes"] != 3<<30 ||
		got["store_version"] != 3 {
		t.Errorf("the settings are %v", got)
	}
	// A write may time out on a busy machine.
	check(t, wait.Poll(ctx, wide))
	check(t, wait.Poll(ctx, func() error { return putLarge(ctx, client) }))
}

// putLarge writes 4 MB, which is more than the client's default limit.
func putLarge(ctx context.Context, client *clientv3.Client) error {
	r := &pb.PutRequest{Key: []byte("large"), Value: []byte(strings.Repeat("v", 4_000_000))}
	_, err := pb.NewKVClient(client.ActiveConnection()).Put(ctx, r, grpc.MaxCallSendMsgSize(8<<20))
	return err
}
