// Package e2e is etcd's, in which each function of this file takes the place of that with its name. The members are
// those of package integration, and the client is etcdctl.
package e2e

import (
	"context"
	"testing"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/tests/v3/framework/config"
	"go.etcd.io/etcd/tests/v3/framework/integration"
	intf "go.etcd.io/etcd/tests/v3/framework/interfaces"
)

func (e2eRunner) BeforeTest(t testing.TB) { integration.BeforeTest(t) }

func (e2eRunner) NewCluster(_ context.Context, t testing.TB, options ...config.ClusterOption) intf.Cluster {
	wanted := config.NewClusterConfig(options...)
	made := &integration.ClusterConfig{Size: wanted.ClusterSize, QuotaBackendBytes: wanted.QuotaBackendBytes,
		AuthToken: wanted.AuthToken, UseTCP: true, UseIP: true}
	c := &withEtcdctl{t: t}
	if wanted.ClientTLS != config.NoTLS {
		c.client = ClientConfig{ConnectionType: ClientTLS, AutoTLS: wanted.ClientTLS == config.AutoTLS}
		made.ClientTLS = &transport.TLSInfo{CertFile: CertPath, KeyFile: PrivateKeyPath}
		if !c.client.AutoTLS {
			made.ClientTLS.TrustedCAFile = CaPath
		}
	}
	c.Cluster = integration.NewCluster(t, made)
	for _, m := range c.Cluster.Members {
		m.Client.Close()
	}
	return c
}

type withEtcdctl struct {
	*integration.Cluster
	t      testing.TB
	client ClientConfig
}

func (c *withEtcdctl) Client(options ...config.ClientOption) (intf.Client, error) {
	etcdctl, err := NewEtcdctl(c.client, c.Endpoints(), options...)
	return e2eClient{etcdctl}, err
}

func (c *withEtcdctl) Members() (all []intf.Member) {
	for _, m := range c.Cluster.Members {
		all = append(all, memberWithEtcdctl{m, c})
	}
	return all
}

func (c *withEtcdctl) Close() error {
	c.Terminate(c.t)
	return nil
}

type memberWithEtcdctl struct {
	member *integration.Member
	of     *withEtcdctl
}

func (m memberWithEtcdctl) Client() intf.Client {
	etcdctl, err := m.of.Client(WithEndpoints([]string{m.member.GRPCURL}))
	if err != nil {
		m.of.t.Fatal(err)
	}
	return etcdctl
}

func (m memberWithEtcdctl) Start(context.Context) error { return m.member.Restart(m.of.t) }

func (m memberWithEtcdctl) Stop() { m.member.Stop(m.of.t) }
