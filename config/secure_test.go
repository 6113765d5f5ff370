package config

import (
	"path/filepath"
	"testing"
)

// Both constructors select the secure settings for an empty Auth, and change nothing that the caller has chosen.
func TestNewClustersAreSecure(t *testing.T) {
	t.Parallel()
	type access struct {
		auth                        Auth
		anyClient, noReplicaUpdates bool
	}
	for given, want := range map[access]access{
		{}:                  {AuthClient, false, true},
		{anyClient: true}:   {AuthClient, true, true},
		{auth: AuthClient}:  {AuthClient, false, true},
		{auth: AuthReplica}: {auth: AuthReplica},
	} {
		c := Cluster{Name: "new", Auth: given.auth, AnyClient: given.anyClient, Limits: DefaultLimits()}
		joined, public := keygen(t, 1, "192.0.2.1")
		if _, err := Join(joined, c, LAN(), []string{public}); err != nil {
			t.Fatal(err)
		}
		created := filepath.Join(t.TempDir(), "c")
		c.Replicas = []Replica{Addresses(1, BasePort, Host{Host: "192.0.2.1"})}
		if _, err := Create(created, c, LAN()); err != nil {
			t.Fatal(err)
		}
		for _, dir := range []string{joined, created} {
			stored, err := LoadCluster(filepath.Join(dir, ClusterFile))
			if got := (access{stored.Auth, stored.AnyClient, stored.NoReplicaUpdates}); err != nil || got != want {
				t.Errorf("%+v is stored as %+v, want %+v: %v", given, got, want, err)
			}
		}
	}
}

func TestExplicitClientAuthIsSecure(t *testing.T) {
	t.Parallel()
	for _, auth := range []Auth{"", AuthClient} {
		for _, optOut := range []bool{false, true} {
			c := Cluster{Name: "new", Auth: auth, AllowReplicaUpdates: optOut, Limits: DefaultLimits(),
				Replicas: []Replica{Addresses(1, BasePort, Host{Host: "192.0.2.1"})}}
			c, err := Create(filepath.Join(t.TempDir(), "c"), c, LAN())
			if err != nil || c.Auth != AuthClient || c.IsSecure() == optOut || c.AllowReplicaUpdates {
				t.Errorf("Auth %q and AllowReplicaUpdates %t give %q, secure %t: %v", auth, optOut, c.Auth, c.IsSecure(), err)
			}
		}
	}
}

// Programs that call Secure, and programs that rely on the default, must join the same cluster.
func TestJoinByDefaultEqualsSecure(t *testing.T) {
	t.Parallel()
	var dirs, files []string
	for id, host := range []string{"192.0.2.1", "192.0.2.2", "192.0.2.3", "192.0.2.4"} {
		dir, public := keygen(t, id+1, host)
		dirs, files = append(dirs, dir), append(files, public)
	}
	plain := Cluster{Name: "new", F: 1, Clients: [][32]byte{{9}}, Limits: DefaultLimits()}
	explicit := plain
	explicit.Secure()
	first, err := Join(dirs[0], plain, LAN(), files)
	if err != nil {
		t.Fatal(err)
	}
	second, err := Join(dirs[1], explicit, LAN(), files)
	if err != nil || second.Cluster.Digest() != first.Cluster.Digest() {
		t.Errorf("the digests differ: %v", err)
	}
}
