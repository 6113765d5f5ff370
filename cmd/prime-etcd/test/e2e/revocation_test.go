package e2e

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
)

// enableRoot enables authentication, and returns a token of root.
func enableRoot(ctx context.Context, c *clientv3.Client) (token string) {
	must(c.UserAdd(ctx, "root", "secret"))
	must(c.UserGrantRole(ctx, "root", "root"))
	must(c.AuthEnable(ctx))
	return must(c.Authenticate(ctx, "root", "secret")).Token
}

func rootClient(t *testing.T, endpoints ...string) *clientv3.Client {
	return testcluster.ClientWith(t, clientv3.Config{Endpoints: endpoints, Username: "root", Password: "secret"})
}

// listedURLs returns the client URLs in the member list.
func listedURLs(ctx context.Context, c *clientv3.Client) (urls []string) {
	for _, m := range must(c.MemberList(ctx)).Members {
		urls = append(urls, m.ClientURLs...)
	}
	return urls
}

// Two clients watch at front1 with tokens of front2, which is then revoked. Only the one with a password continues.
func TestRevokedFrontendEndsItsTokens(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	prime := buildPrime(t)
	c := testcluster.Start(t, testcluster.Options{Fronts: 2, ServeFlags: []string{"--bcrypt-cost", "4"}})
	ctx, first, issuer := testcluster.Within(t), c.Fronts[0].URL, testcluster.Client(t, c.Fronts[1].URL)
	tokenOnly := testcluster.ClientWith(t, clientv3.Config{Endpoints: []string{first}, Token: enableRoot(ctx, issuer)})
	rightful := rootClient(t, first)
	atFirst := rightful.Auth
	rightful.Auth = issuer.Auth
	ending, resuming := tokenOnly.Watch(ctx, "k"), rightful.Watch(ctx, "k")
	rightful.Auth = atFirst

	must(testcluster.Output(prime("change", "--dir", c.Dir, "--operator-key", filepath.Join(c.Dir, "operator.key"),
		"--yes", "--remove-frontend", "front2")))
	check(t, wait.Poll(ctx, func() error { return testcluster.Healthy(ctx, first) }))
	revision := must(rightful.Put(ctx, "k", "v")).Header.Revision
	if r := <-ending; r.Err() == nil || !strings.Contains(r.Err().Error(), rpctypes.ErrInvalidAuthToken.Error()) {
		t.Errorf("the watch with the revoked token gets %v, %v", r.Events, r.Err())
	}
	for _, watch := range []clientv3.WatchChan{resuming, rightful.Watch(ctx, "k", clientv3.WithRev(revision))} {
		if r := <-watch; len(r.Events) != 1 || r.Events[0].Kv.ModRevision != revision {
			t.Errorf("the client with a password gets %v, %v", r.Events, r.Err())
		}
	}
	if urls := listedURLs(ctx, rightful); !slices.Equal(urls, []string{first}) {
		t.Errorf("the member list has %v", urls)
	}
}
