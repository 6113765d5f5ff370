// Package testserver is that of Kubernetes, in which each function of this file takes the place of that with its name.
package testserver

import (
	"net"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"

	"github.com/primebft/prime/cmd/prime-etcd/test/suites/fronts"
)

// NewTestConfig opens no ports: RunEtcd chooses one.
func NewTestConfig(testing.TB) *embed.Config { return embed.NewConfig() }

// RunEtcd starts a cluster with one front.
func RunEtcd(t testing.TB, cfg *embed.Config) *kubernetes.Client {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if cfg == nil {
		cfg = NewTestConfig(t)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	o := fronts.Options{URL: "http://" + l.Addr().String(), ProgressInterval: cfg.WatchProgressNotifyInterval}
	c := clientv3.Config{Logger: zap.NewNop()}
	if !cfg.ClientTLSInfo.Empty() {
		o.URL = "https://" + l.Addr().String()
		o.TLS, err = cfg.ClientTLSInfo.ServerConfig()
		must(err)
		c.TLS, err = cfg.ClientTLSInfo.ClientConfig()
		must(err)
	}
	must(fronts.New(t, 1)[0].Start(o, l))
	c.Endpoints = []string{o.URL}
	client, err := kubernetes.New(c)
	must(err)
	t.Cleanup(func() { client.Close() })
	// Tests count the reads.
	lists := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV, client.Kubernetes = storagetesting.NewKVRecorder(client.KV, lists), lists
	return client
}
