package config

import (
	"strings"
	"testing"
)

// keyed is a cluster whose replicas and clients have keys that somebody can have.
func keyed(t *testing.T) Cluster {
	t.Helper()
	c := running(t, 1, 0)
	for i := range c.Replicas {
		c.Replicas[i].PublicKey = somebodys(byte(0x10 + i))
	}
	c.Clients = [][32]byte{[32]byte(somebodys(0xc1)), [32]byte(somebodys(0xc2))}
	return c
}

// TestWeakKeysAreRefused: no cluster.toml gives a replica a key that everybody can sign for, whoever wrote it.
func TestWeakKeysAreRefused(t *testing.T) {
	t.Parallel()
	neutral, order2 := [32]byte{1}, [32]byte{0xec, 31: 0x7f}
	for i := 1; i < 31; i++ {
		order2[i] = 0xff
	}
	for _, weak := range [][32]byte{neutral, order2} {
		for field, set := range map[string]func(*Replica){
			"replica[2].public_key": func(r *Replica) { r.PublicKey = weak[:] },
			"replica[2].identity":   func(r *Replica) { r.Identity = weak[:] },
		} {
			c := keyed(t)
			set(&c.Replicas[1])
			_, err := ParseCluster("cluster.toml", c.Encode())
			all := Problems(err)
			if len(all) != 1 || all[0].Field != field || !strings.Contains(all[0].What, "low order") {
				t.Errorf("%x as %s: %v", weak, field, err)
			}
		}
	}
}

// TestNewKeys: a configuration that is new has only keys that somebody can have, and each in one role. What the one
// before has already may stay.
func TestNewKeys(t *testing.T) {
	t.Parallel()
	nobodys := somebodys(0x77)
	for possible(nobodys) {
		nobodys[2]++
	}
	was := keyed(t)
	for name, x := range map[string]struct {
		change func(*Cluster)
		want   string // empty: it is right
	}{
		"the same": {change: func(*Cluster) {}},
		"a renewed replica": {change: func(c *Cluster) {
			c.Replicas[0].Identity, c.Replicas[0].PublicKey = c.Replicas[0].PublicKey, somebodys(0x44)
		}},
		"no point": {func(c *Cluster) { c.Clients = append(c.Clients, [32]byte(nobodys)) },
			"clients[3]: not a valid"},
		"a weak point": {func(c *Cluster) { c.Clients[0] = [32]byte{1} }, "clients[1]: not a valid"},
		"a client's session key": {func(c *Cluster) { c.Replicas[2].PublicKey = c.Clients[1][:] },
			"replica[3].public_key: it is the same key as clients[2]"},
		"a replica as a client": {func(c *Cluster) { c.Clients[0] = [32]byte(c.Replicas[3].PublicKey) },
			"replica[4].public_key: it is the same key as clients[1]"},
	} {
		next := keyed(t)
		x.change(&next)
		err := CheckNewKeys(next.PublicKeys(), was.PublicKeys())
		if x.want == "" && err != nil || x.want != "" && (err == nil || !strings.Contains(err.Error(), x.want)) {
			t.Errorf("%s: %v; want %q", name, err, x.want)
		}
		if again := CheckNewKeys(next.PublicKeys(), next.PublicKeys()); again != nil {
			t.Errorf("%s: a cluster that has it cannot go on: %v", name, again)
		}
	}
}
