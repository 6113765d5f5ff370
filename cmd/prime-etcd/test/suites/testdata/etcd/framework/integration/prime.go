// Package integration is etcd's, in which each function of this file takes the place of that with its name. A member is
// a front. It is cut off from the replicas while it would have no majority in etcd. Member.Server stays nil, so a test
// that reaches into it fails.
package integration

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/testutil"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"

	"github.com/primebft/prime/cmd/prime-etcd/test/suites/fronts"
)

// standIn is what stands for a member.
type standIn struct {
	*fronts.Front
	all             []*standIn
	running, paused bool
	apart           map[*standIn]bool
	leads           bool  // tests want to be told of one
	quota           int64 // that it has given to the cluster
}

var (
	standInsMu sync.Mutex
	standIns   = map[*Member]*standIn{}
)

func (m *Member) standIn() *standIn {
	standInsMu.Lock()
	defer standInsMu.Unlock()
	return standIns[m]
}

func (s *standIn) hasMajority() bool {
	reached := 0
	for _, other := range s.all {
		if other == s || other.running && !other.paused && !s.paused && !s.apart[other] {
			reached++
		}
	}
	return s.running && reached > len(s.all)/2
}

// change changes who reaches whom.
func (s *standIn) change(how func()) {
	standInsMu.Lock()
	defer standInsMu.Unlock()
	how()
	for _, each := range s.all {
		each.Connect(each.hasMajority())
		each.leads = each.leads && each.hasMajority()
	}
}

func (c *Cluster) Launch(t testutil.TB) {
	var all []*standIn
	for _, f := range fronts.New(t, len(c.Members)) {
		all = append(all, &standIn{Front: f, running: true, apart: map[*standIn]bool{}})
	}
	standInsMu.Lock()
	for i, m := range c.Members {
		standIns[m], all[i].all = all[i], all
	}
	standInsMu.Unlock()
	for _, m := range c.Members {
		if err := m.Launch(); err != nil {
			t.Fatal(err)
		}
	}
}

func (m *Member) Launch() (err error) {
	s := m.standIn()
	if s == nil {
		return errors.New("prime-etcd: a test cannot add a member")
	}
	o := fronts.Options{Name: m.Name, URL: m.GRPCURL, ClientCertAuth: m.ClientCertAuthEnabled,
		ProgressInterval: cmp.Or(m.WatchProgressNotifyInterval, v3rpc.GetProgressReportInterval())}
	if _, ttl, ok := strings.Cut(m.AuthToken, "ttl="); ok {
		if o.TokenTTL, err = time.ParseDuration(ttl); err != nil {
			return err
		}
	}
	if m.ClientTLSInfo != nil && !m.ClientTLSInfo.Empty() {
		if o.TLS, err = m.ClientTLSInfo.ServerConfig(); err != nil {
			return err
		}
	}
	s.change(func() { s.running = true })
	if err := s.Start(o, m.listeners()...); err != nil {
		return err
	}
	if m.QuotaBackendBytes > 0 && m.QuotaBackendBytes != s.quota {
		if s.quota, err = m.QuotaBackendBytes, s.SetQuota(m.QuotaBackendBytes); err != nil {
			return err
		}
	}
	if m.Client == nil {
		m.Client, err = NewClientV3(m)
	}
	return err
}

func (m *Member) listeners() []net.Listener {
	return append(slices.Clone(m.ClientListeners), m.GRPCListener)
}

func (m *Member) Close() {
	if m.ServerClient != nil { // a test has put its own there
		m.ServerClient.Close()
	}
	if b := m.GRPCBridge; b != nil {
		m.GRPCBridge = nil
		b.Close()
	}
	if s := m.standIn(); s != nil {
		if err := s.Stop(); err != nil {
			panic(err)
		}
		s.change(func() { s.running = false })
	}
	for _, l := range append(m.listeners(), m.PeerListeners...) {
		l.Close()
	}
}

func (m *Member) ID() types.ID { return types.ID(m.standIn().ID()) }

func (m *Member) ElectionTimeout() time.Duration {
	return time.Duration(m.ElectionTicks) * time.Duration(m.TickMs) * time.Millisecond
}

func (m *Member) Pause() {
	s := m.standIn()
	s.change(func() { s.paused = true })
}

func (m *Member) Resume() {
	s := m.standIn()
	s.change(func() { s.paused = false })
}

func (m *Member) InjectPartition(_ testutil.TB, others ...*Member) { m.keepApart(true, others) }

func (m *Member) RecoverPartition(_ testutil.TB, others ...*Member) { m.keepApart(false, others) }

func (m *Member) keepApart(apart bool, others []*Member) {
	s := m.standIn()
	s.change(func() {
		for _, other := range others {
			s.apart[standIns[other]], standIns[other].apart[s] = apart, apart
		}
	})
}

func (m *Member) WaitOK(t testutil.TB) {
	if err := m.standIn().CatchUp(); err != nil {
		t.Fatal(err)
	}
	until(m.standIn().HasLeader)
}

func until(done func() bool) {
	again := time.NewTicker(20 * time.Millisecond)
	defer again.Stop()
	for !done() {
		<-again.C
	}
}

// WaitMembersForLeader names a member that has a majority: the same one for as long as it has.
func (c *Cluster) WaitMembersForLeader(t testing.TB, members []*Member) int {
	var able []*Member
	standInsMu.Lock()
	leader := slices.IndexFunc(members, func(m *Member) bool { return standIns[m].leads })
	for i, m := range members {
		if s := standIns[m]; s.hasMajority() {
			if able = append(able, m); leader < 0 {
				leader, s.leads = i, true
			}
		}
	}
	standInsMu.Unlock()
	if leader < 0 {
		t.Fatal("none of these members has a majority")
	}
	for _, m := range able {
		m.WaitOK(t)
	}
	return leader
}

func (c *Cluster) WaitMembersNoLeader(members []*Member) {
	for _, m := range members {
		until(func() bool { return !m.standIn().HasLeader() })
	}
}
