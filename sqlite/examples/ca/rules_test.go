package ca

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/sqlite"
)

var (
	issuer, alice, bob = [32]byte{1}, [32]byte{2}, [32]byte{3}
	ask                = fmt.Sprintf("request %x ", issuer)
)

func newApp(_ int, dir string) (app.Application, error) {
	db, err := sqlite.Open(filepath.Join(dir, "ca.db"), Rules())
	if err != nil {
		return nil, err
	}
	return app.Durable(db), nil
}

func TestDeterminism(t *testing.T) {
	apptest.Check(t, newApp, apptest.Options{
		Clients: [][32]byte{issuer, alice},
		Updates: []string{ask + "a.test 5 Y3Ny", ask + "a.test 7776000 Y3Ny", ask + "b.test 3600 Y3Ny", "issue 2 Y3J0",
			"issue 3 Y3J0", "revoke 2", "revoke 3 superseded"},
		Queries: []string{"list 0", "pending 0", "revoked 0", "events 1"},
		Count:   20,
	})
}

// replica delivers each update as an ordinal.
type replica struct {
	*testing.T
	db      *sqlite.DB
	app     app.Application
	ordinal uint64
	now     int64 // seconds
}

func newReplica(t *testing.T) *replica {
	a, err := newApp(1, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := &replica{T: t, db: app.DatabaseOf(a).(*sqlite.DB), app: a, now: 1000}
	t.Cleanup(func() { _ = r.db.Close() })
	return r
}

func (r *replica) send(client [32]byte, payload string) []byte {
	r.ordinal++
	return r.app.Deliver([]app.Record{{Ordinal: r.ordinal, Index: 1, Total: 1, Origin: 1, Client: client,
		Time: r.now * 1e9, Payload: []byte(payload), Rules: 9}})[0]
}

func (r *replica) want(client [32]byte, payload, result string) {
	r.Helper()
	if got := r.send(client, payload); string(got) != result {
		r.Errorf("%.200q: got %s, want %s", payload, got, result)
	}
}

func (r *replica) read(client [32]byte, payload string) (reply Reply) {
	r.Helper()
	result, ok := r.db.QueryFrom(client, []byte(payload))
	if err := json.Unmarshal(result, &reply); err != nil || !ok || reply.Error != "" || len(result) > 1<<20 {
		r.Fatalf("%s: got %d bytes, %.100s, %v", payload, len(result), result, err)
	}
	return reply
}

const (
	invalid, notFound = `{"error":"invalid request"}`, `{"error":"not found"}`
	first             = `{"certs":[{"id":1,"name":"a.test","status":"%s","not_before":1000,"not_after":1060,%s}]}`
)

func TestLifeOfACertificate(t *testing.T) {
	r := newReplica(t)
	r.want(alice, ask+"a.test 60 Y3Ny", `{"id":1}`)
	r.want(issuer, "pending 0", fmt.Sprintf(first, "pending", `"der":"Y3Ny"`))
	r.want(bob, "pending 0", `{}`)
	r.want(alice, "issue 1 Y3J0", notFound)
	r.want(issuer, "issue 1 Y3J0", `{"id":1}`)
	r.want(issuer, "issue 1 Y3Ny", notFound)
	r.want(alice, "list 0", fmt.Sprintf(first, "valid", `"der":"Y3J0"`))

	r.want(bob, "list 0", `{}`)
	r.want(bob, "events 0", `{}`)
	r.want(bob, "revoke 1", notFound)
	r.want(bob, ask+"a.test 60 Y3Ny", `{"error":"the name has another owner"}`)

	r.now = 1010
	r.want(alice, "revoke 1", `{"id":1}`)
	r.now = 1060 // its last second
	r.want(issuer, "revoke 1", notFound)
	r.want(issuer, "revoked 0", fmt.Sprintf(first, "revoked", `"revoked":1010,"der":"Y3J0"`))
	r.want(bob, "revoked 0", `{}`)
	r.now++
	r.want(issuer, "revoked 0", `{}`)
	if got, want := fmt.Sprint(r.read(alice, "events 0").Events),
		"[{1 1 a.test pending} {2 1 a.test valid} {3 1 a.test revoked} {4 1 a.test expired}]"; got != want {
		t.Errorf("got the events %s, want %s", got, want)
	}
	r.want(bob, ask+"a.test 60 Y3Ny", `{"id":2}`)
	r.want(bob, "events 0", `{"events":[{"seq":1,"id":2,"name":"a.test","status":"pending"}]}`)
}

func TestNames(t *testing.T) {
	r := newReplica(t)
	r.want(alice, ask+"a.test 60 Y3Ny", `{"id":1}`)
	r.want(bob, fmt.Sprintf("request %x a.test 60 Y3Ny", bob), `{"id":2}`) // another issuer
	r.want(issuer, "issue 2 Y3J0", notFound)
	r.want(alice, ask+"a.test 60 Y3Ny", `{"id":3}`) // a renewal
	r.want(issuer, "revoke 1", `{"id":1}`)
	r.want(bob, ask+"a.test 60 Y3Ny", `{"error":"the name has another owner"}`)
	r.want(issuer, "revoke 3", `{"id":3}`)
	r.want(issuer, "issue 3 Y3J0", notFound)
	r.want(bob, ask+"a.test 60 Y3Ny", `{"id":4}`)
}

func TestSecondVersion(t *testing.T) {
	r := newReplica(t)
	r.want(alice, ask+"a.test 60 Y3Ny", `{"id":1}`)
	r.want(alice, "revoke 1 superseded", invalid)
	if err := r.db.Version(1, r.ordinal+1); err != nil {
		t.Fatal(err)
	}
	r.want(alice, "list 0", fmt.Sprintf(first, "pending", `"der":"Y3Ny"`))
	r.want(alice, "revoke 1 bored", invalid)
	r.want(bob, "revoke 1 retired", notFound)
	r.want(alice, "revoke 1 superseded", `{"id":1}`)
	r.want(alice, "list 0", fmt.Sprintf(first, "revoked", `"revoked":1000,"reason":4,"der":"Y3Ny"`))
}

func TestBadInput(t *testing.T) {
	r := newReplica(t)
	for _, payload := range []string{"", " ", "\xff", "list", "list -1", "list 9223372036854775808", "events 0 0",
		"request 01 a.test 60 Y3Ny", "request " + strings.Repeat("x", 64) + " a.test 60 Y3Ny",
		ask + "a.test 60 ", ask + "a.test 60 ?", ask + "a.test 60 " + strings.Repeat("A", maxPayload),
		"issue 1", "issue 1 ", "issue 1 ?", "revoke",
	} {
		r.want(alice, payload, invalid)
	}
	for _, name := range []string{"", "A.test", "*.test", "a.test.", "a.test\n", "10.0.0.1", "a';--.test",
		strings.Repeat("a.", 125) + "test"} {
		r.want(alice, ask+name+" 60 Y3Ny", `{"error":"the name must be a host name in lower case"}`)
	}
	for _, seconds := range []string{"0", "-1", "1h", "7776001", "9223372036854775807"} {
		r.want(alice, ask+"a.test "+seconds+" Y3Ny", `{"error":"the lifetime must be from 1 second to 90 days"}`)
	}
	r.want(alice, "revoke one", notFound)
	r.want(alice, "events 0", `{}`)
}

// One client fills its share with the largest requests, again and again.
func TestLimits(t *testing.T) {
	r := newReplica(t)
	head := ask + strings.Repeat("a.", 124) + "tests 1 "
	largest := head + base64.StdEncoding.EncodeToString(bytes.Repeat([]byte{1}, (maxPayload-len(head))/4*3))
	for id := 1; id <= 6*maxCerts; id++ {
		if id%maxCerts == 1 {
			r.now += 2
		}
		r.want(alice, largest, fmt.Sprintf(`{"id":%d}`, id))
	}
	r.want(alice, largest, `{"error":"too many certificates"}`)
	r.want(bob, ask+"b.test 1 Y3Ny", `{"id":601}`)
	if a, b := r.read(issuer, "pending 0").Certs, r.read(issuer, "pending 600").Certs; len(a) != maxCerts || len(b) != 1 {
		t.Errorf("the pages have %d and %d requests", len(a), len(b))
	}
	if events := r.read(alice, "events 0").Events; len(events) != 1000 || events[0].Seq != 101 {
		t.Errorf("got %d events from %+v on", len(events), events[0])
	}
}

// The largest step of expire must fit the default budget, or expiry would stop for ever.
func TestBacklogExpires(t *testing.T) {
	r := newReplica(t)
	name, der := strings.Repeat("a.", 120)+"test", base64.StdEncoding.EncodeToString(make([]byte, 2700))
	for i := range 1001 {
		r.want([32]byte{9, byte(i % 11)}, fmt.Sprint(ask, i, name, " ", 1+i*7%60, " ", der), fmt.Sprintf(`{"id":%d}`, i+1))
	}
	r.now += 100
	r.send(alice, "list 0")
	if left := r.read(issuer, "pending 0").Certs; len(left) != 1 {
		t.Errorf("%d requests are left, with the warnings %v", len(left), r.db.Report().Warnings)
	}
}
