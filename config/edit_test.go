package config

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// running is a cluster that can be changed. Replica i has the public key i, i, i, …
func running(t *testing.T, f, k int) Cluster {
	t.Helper()
	replicas, err := Layout(group.MustNew(f, k), BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	for i := range replicas {
		replicas[i].PublicKey = slices.Repeat([]byte{byte(i + 1)}, 32)
	}
	c := Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: ReleaseRules, F: f, K: k, Auth: AuthReplica,
		Verification: VerificationRule, Proof: ProofList, Clients: [][32]byte{{0xc1}, {0xc2}}, Limits: DefaultLimits(),
		Replicas: replicas}
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	return c
}

// fresh is what the public file of a new replica says. Its key begins with 0xa0 + id.
func fresh(id int) Replica {
	r := Addresses(id, BasePort+100, Host{Host: "127.0.0.1"})
	r.PublicKey = somebodys(byte(0xa0 + id))
	return r
}

// somebodys is a key that somebody could have, and that begins with a byte.
func somebodys(first byte) []byte {
	key := slices.Repeat([]byte{first}, 32)
	for !possible(key) {
		key[1]++
	}
	return key
}

// lines are the differences as people see them, with keys cut to two digits.
func lines(was, is Cluster) []string {
	var all []string
	for _, d := range was.Differences(is) {
		text := d.String()
		for _, key := range []string{d.From, d.To} {
			if i := strings.LastIndexByte(key, ' ') + 1; len(key)-i == 64 {
				text = strings.ReplaceAll(text, key[i:], key[i:i+2])
			}
		}
		all = append(all, text)
	}
	return all
}

func TestEdits(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		f, k int
		e    Edits
		want []string
	}{
		{"nothing", 1, 0, Edits{}, nil},
		{"a number", 1, 0, Edits{Settings: []string{"limits.sessions=20000"}}, []string{"limits.sessions: 65536 → 20000"}},
		{"as it is", 1, 0, Edits{Settings: []string{"limits.sessions=65536"}}, nil},
		{"a size, a word, a switch", 1, 0,
			Edits{Settings: []string{"limits.update_bytes = 128KiB", "auth=client", "limits.recon=false"}},
			[]string{"auth: replica → client", "limits.update_bytes: 64KiB → 128KiB", "limits.recon: true → false"}},
		{"a name that is a number", 1, 0, Edits{Settings: []string{"name=7"}}, []string{"name: test → 7"}},
		{"an address", 1, 0, Edits{Settings: []string{"r2.clients=127.0.0.1:9000"}},
			[]string{"r2.clients: 127.0.0.1:7103 → 127.0.0.1:9000"}},
		{"rules", 1, 0, Edits{Settings: []string{"rules=2"}}, []string{"rules: 1 → 2"}},
		{"sizes of the same number of replicas", 1, 1, Edits{Settings: []string{"f=0", "k=2"}, Remove: []int{6}},
			[]string{"f: 1 → 0", "k: 1 → 2", "replica: - r6 at 127.0.0.1:7110, clients at 127.0.0.1:7111, public key 06"}},
		{"clients", 1, 0, Edits{AddClients: [][32]byte{{0xc2}, {0xc3}}, RemoveClients: [][32]byte{{0xc1}}},
			[]string{"clients: - c1", "clients: + c3"}},
		{"any client", 1, 0, Edits{Settings: []string{"clients=any"}},
			[]string{"clients: those listed → any", "clients: - c1", "clients: - c2"}},
		{"two more replicas", 1, 0, Edits{Settings: []string{"k=1"}, Add: []Replica{fresh(6), fresh(5)}},
			[]string{"k: 0 → 1", "replica: + r5 at 127.0.0.1:7208, clients at 127.0.0.1:7209, public key a5",
				"replica: + r6 at 127.0.0.1:7210, clients at 127.0.0.1:7211, public key a6"}},
		{"two fewer, whose numbers the last ones take", 1, 1, Edits{Settings: []string{"k=0"}, Remove: []int{3, 1}},
			[]string{"k: 1 → 0", "replica: - r1 at 127.0.0.1:7100, clients at 127.0.0.1:7101, public key 01",
				"replica: - r3 at 127.0.0.1:7104, clients at 127.0.0.1:7105, public key 03", "r5.id: 5 → 3", "r6.id: 6 → 1"}},
		{"another key for a replica", 1, 0, Edits{Replace: []Replica{fresh(2)}},
			[]string{"r2.peers: 127.0.0.1:7102 → 127.0.0.1:7202", "r2.clients: 127.0.0.1:7103 → 127.0.0.1:7203",
				"r2.public_key: 02 → a2"}},
		{"another replica for one that goes", 1, 0, Edits{Remove: []int{2}, Add: []Replica{fresh(2)}},
			[]string{"r2.peers: 127.0.0.1:7102 → 127.0.0.1:7202", "r2.clients: 127.0.0.1:7103 → 127.0.0.1:7203",
				"r2.public_key: 02 → a2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			was := running(t, c.f, c.k)
			is, err := was.Edit(c.e)
			if err != nil {
				t.Fatal(err)
			}
			if got := lines(was, is); !slices.Equal(got, c.want) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(c.want, "\n"))
			}
			if !reflect.DeepEqual(was, running(t, c.f, c.k)) {
				t.Error("the running configuration was touched")
			}
			if again, err := ParseCluster("", is.Encode()); err != nil || again.Digest() != is.Digest() {
				t.Errorf("it cannot be written: %v", err)
			}
		})
	}
}

func TestEditsThatCannotBe(t *testing.T) {
	t.Parallel()
	set := func(s ...string) Edits { return Edits{Settings: s} }
	remote := fresh(2)
	remote.PeerAddress = "192.0.2.2:7102"
	for _, c := range []struct {
		e    Edits
		want string
	}{
		{set("limits.session=1"), "limits.session: there is no such cluster setting; did you mean limits.sessions?"},
		{set("timing.ack=1ms"), "timing.ack: there is no such cluster setting; it is a local setting: " +
			"edit each replica's node.toml"},
		{set("moon=1"), "moon: there is no such cluster setting; prime config show lists the cluster settings"},
		{set("sessions"), `"sessions" is not a setting; write it as name=value, for example limits.sessions=20000`},
		{set("id=" + strings.Repeat("ab", 32)),
			"id: it cannot change in a running cluster; create a new cluster with prime init to get another id"},
		{set("epoch=9"), "epoch: it cannot change in a running cluster; omit it: every change increments it"},
		{set("limits.sessions=many"), `limits.sessions: "many" is not a whole number; write a whole number`},
		{set("limits.sessions=0"), "limits.sessions: 0 is outside the range; write a value from 1 to 4194304"},
		{set("limits.update_bytes=64kb"),
			`limits.update_bytes: "64kb" is not a size; write a size like "64KiB", "16MiB" or a number of bytes`},
		{set("rules=99"), fmt.Sprintf("rules: this version supports rules 1 to %d, but the cluster has rules 99; "+
			"run a newer version of Prime", NewestRules)},
		{set("limits.checkpoint_ordinals=0", "limits.checkpoint_bytes=0"),
			"limits.checkpoint_ordinals: reconfiguration " +
				"requires checkpoints, so no later change would be possible; write a number of ordinals"},
		{set("proof=bls"), `proof: "bls" needs key shares, which only new clusters get; ` +
			`leave it at list, or make a new cluster`},
		{set("r2.peers=here"), `replica[2].peers: "here" is not an address; ` +
			`write "host:port", for example "192.0.2.7:7100" or "[2001:db8::7]:7100"`},
		{set("clients=all"), `clients: "all" is neither; write any or none, and add and remove clients by their keys`},
		{Edits{Settings: []string{"clients=any"}, AddClients: [][32]byte{{1}}},
			"clients: any client may submit, whether it is listed or not; set clients=none as well, and add each " +
				"permitted key"},
		{Edits{RemoveClients: [][32]byte{{0xc3}}}, "clients: c3" + strings.Repeat("0", 62) +
			" is not listed; prime config show lists the current keys"},
		{set("f=2"), "replica: f = 2 and k = 0 need 7 replicas, and there would be 4; have 7 replicas, or 4 with f=1 k=0"},
		{Edits{Add: []Replica{fresh(5)}}, "replica: f = 1 and k = 0 need 4 replicas, and there would be 5; " +
			"have 4 replicas, or 5 with f=0 k=2, or 6 with f=1 k=1"},
		{Edits{Add: []Replica{fresh(5), fresh(6)}}, "replica: f = 1 and k = 0 need 4 replicas, and there would be 6; " +
			"have 4 replicas, or 6 with f=1 k=1"},
		{Edits{Remove: []int{4}}, "replica: f = 1 and k = 0 need 4 replicas, and there would be 3; " +
			"have 4 replicas, or 3 with f=0 k=1"},
		{Edits{Remove: []int{5}}, "replica: r5 is not a replica of this cluster; give each of r1 to r4 at most once"},
		{Edits{Remove: []int{2, 2}}, "replica: r2 is not a replica of this cluster; give each of r1 to r4 at most once"},
		{Edits{Replace: []Replica{fresh(5)}},
			"replica: r5 is not a replica of this cluster; add the replica instead of replacing it"},
		{Edits{Replace: []Replica{remote}}, "r1.peers: 127.0.0.1:7100 cannot be reached from the other " +
			"replicas' machines; pass a reachable address to prime keygen with --host"},
		{Edits{Add: []Replica{fresh(4)}},
			"replica: r4 already exists; replace it, or generate the new key with another --id"},
		{Edits{Add: []Replica{fresh(5), fresh(7)}},
			"replica: the cluster would have 6 replicas, so r7 is out of range; generate its key with the next free " +
				"--id"},
	} {
		if _, err := running(t, 1, 0).Edit(c.e); err == nil || err.Error() != c.want || len(Problems(err)) != 1 {
			t.Errorf("got  %v\nwant %s", err, c.want)
		}
	}
}

// TestEditsOfKeyShares: nobody can make key shares in a running cluster. It can go on without them.
func TestEditsOfKeyShares(t *testing.T) {
	t.Parallel()
	c := running(t, 1, 0)
	c.Proof = ProofBLS
	for i := range c.Replicas {
		c.Replicas[i].ShareKey = slices.Repeat([]byte{byte(i + 1)}, publicShare)
	}
	for _, e := range []Edits{{Replace: []Replica{fresh(2)}}, {Remove: []int{4}, Settings: []string{"f=0", "k=1"}}} {
		if _, err := c.Edit(e); err == nil || !strings.Contains(err.Error(), "set proof=list, too") {
			t.Errorf("%+v: %v", e, err)
		}
		e.Settings = append(e.Settings, "proof=list")
		if next, err := c.Edit(e); err != nil || next.Replicas[0].ShareKey != nil {
			t.Errorf("%+v: %v", e, err)
		}
	}
	next, err := c.Edit(Edits{Settings: []string{"limits.sessions=5"}})
	if err != nil || next.Replicas[0].ShareKey == nil {
		t.Errorf("another setting: %v", err)
	}
}

// TestDifferencesAreComplete changes every field that a cluster has, one at a time. A field that is added later has to
// be shown, too.
func TestDifferencesAreComplete(t *testing.T) {
	t.Parallel()
	shared := func() Cluster { // with key shares, so that every field counts
		c := running(t, 1, 0)
		c.Proof = ProofBLS
		for i := range c.Replicas {
			c.Replicas[i].ShareKey = slices.Repeat([]byte{byte(i + 1)}, publicShare)
		}
		return c
	}
	was, is := shared(), shared()
	if found := was.Differences(is); len(found) > 0 {
		t.Fatalf("equal clusters differ in %v", found)
	}
	varied := 0
	vary(reflect.ValueOf(&is).Elem(), "", func(field string) {
		varied++
		shared := !strings.HasSuffix(field, "LocalAddress") && !strings.HasSuffix(field, "FormerAddress") &&
			!strings.HasSuffix(field, "AllowReplicaUpdates")
		if (len(was.Differences(is)) > 0) != shared || (len(is.Differences(was)) > 0) != shared {
			t.Errorf("%s is shown: %v", field, !shared)
		}
	})
	if varied < 30 || was.Digest() != is.Digest() {
		t.Errorf("%d fields varied", varied)
	}
}

// vary changes everything in v, one thing at a time, and back.
func vary(v reflect.Value, name string, changed func(string)) {
	was := reflect.New(v.Type()).Elem()
	was.Set(v)
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			vary(v.Field(i), name+"."+v.Type().Field(i).Name, changed)
		}
		return
	case reflect.Slice:
		if v.Len() == 0 {
			return // nothing but a DealingKey, which no cluster has
		}
		vary(v.Index(v.Len()-1), name+"[]", changed)
		v.Set(v.Slice(0, v.Len()-1))
	case reflect.Array:
		vary(v.Index(v.Len()-1), name+"[]", changed)
		return
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.String:
		v.SetString(v.String() + "x")
	case reflect.Int, reflect.Int64:
		v.SetInt(v.Int() + 1)
	default:
		v.SetUint(v.Uint() + 1)
	}
	changed(name)
	v.Set(was)
}

// Under rules 1, the next change would pause updates until that many ordinals have passed.
func TestRareCheckpointsUnderFirstRules(t *testing.T) {
	t.Parallel()
	c := running(t, 1, 0)
	c.Rules, c.NoReplicaUpdates, c.Readers, c.AnyReader = ReleaseRules, false, nil, false
	const rare = "limits.checkpoint_ordinals=1000000"
	if _, err := c.Edit(Edits{Settings: []string{rare}}); err == nil || !strings.Contains(err.Error(), "under rules 1") {
		t.Errorf("got %v, want a refusal", err)
	}
	if _, err := c.Edit(Edits{Settings: []string{rare, "rules=2"}}); err != nil {
		t.Errorf("with later rules: %v", err)
	}
	c.Limits.CheckpointOrdinals = 1000000
	if _, err := c.Edit(Edits{Settings: []string{"name=other"}}); err != nil {
		t.Errorf("with the value that the cluster has: %v", err)
	}
}

// A replica that has lost its disk returns only by a key rotation, which makes the configuration longer.
func TestEditLeavesRoomForRotations(t *testing.T) {
	t.Parallel()
	c := running(t, 1, 0)
	c.AnyClient, c.Clients = false, make([][32]byte, 1)
	const keyLine = 70
	c.Clients = make([][32]byte, (maxFile-len(c.EncodeSigned()))/keyLine-1)
	for i := range c.Clients {
		binary.LittleEndian.PutUint32(c.Clients[i][:], uint32(i))
	}
	added := [][32]byte{[32]byte(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey))}
	if _, err := c.Edit(Edits{AddClients: added}); !strings.Contains(fmt.Sprint(err), "remove clients or readers") {
		t.Errorf("got %v, want a refusal", err)
	}
	if _, err := c.Edit(Edits{AddClients: added, RemoveClients: c.Clients[:1]}); err != nil {
		t.Errorf("with as many keys as before: %v", err)
	}
	c.Clients = c.Clients[:57_000]
	if _, err := c.Edit(Edits{AddClients: added}); err != nil {
		t.Errorf("with the documented number of keys: %v", err)
	}
}
