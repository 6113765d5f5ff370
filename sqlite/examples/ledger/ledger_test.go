package main

import (
	"encoding/json/v2"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/sqlite"
)

var north, south, east, outsider = [32]byte{1}, [32]byte{2}, [32]byte{3}, [32]byte{4}

// eastName is as long as a name may be, and JSON escapes each of its characters.
var eastName = strings.Repeat("\x01", 32)

// newApp opens the schema with the test's members, instead of those of later migrations.
func newApp(_ int, dir string) (app.Application, error) {
	migrations, err := sqlite.ReadMigrations(files, "migrations")
	if err != nil {
		return nil, err
	}
	members := fmt.Sprintf(`INSERT INTO members (name, key, debit_cap)
		VALUES ('north', x'%x', 100), ('south', x'%x', 0), (CAST(x'%x' AS TEXT), x'%x', 1e12)`,
		north, south, eastName, east)
	return openLedger(dir, []string{migrations[0] + members}, nil)
}

func orderJSON(ref, payee string, amount int64) string {
	return fmt.Sprintf(`{"ref":%q,"payee":%q,"amount":%d}`, ref, payee, amount)
}

func payJSON(ref, payee string, amount int64) string {
	return `{"pay":` + orderJSON(ref, payee, amount) + `}`
}

func importJSON(orders ...string) string { return `{"import":[` + strings.Join(orders, ",") + `]}` }

func TestDeterminism(t *testing.T) {
	apptest.Check(t, newApp, apptest.Options{
		Clients: [][32]byte{north, south, outsider},
		Updates: []string{payJSON("a", "south", 60), payJSON("a", "north", 10), payJSON("b", "south", 60),
			importJSON(orderJSON("c", "south", 1), orderJSON("a", "south", 60))},
		Queries: []string{`{"balance":{}}`, `{"payment":{"payer":"north","ref":"a"}}`, `{"events":{"limit":2}}`},
		Count:   20,
	})
}

// replica delivers each request as an ordinal, one second after the previous one.
type replica struct {
	*testing.T
	app     app.Application
	ordinal uint64
}

func newReplica(t *testing.T) *replica {
	a, err := newApp(1, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = app.DatabaseOf(a).(*sqlite.DB).Close() })
	return &replica{T: t, app: a}
}

func (r *replica) send(client [32]byte, payload string) []byte {
	r.ordinal++
	return r.app.Deliver([]app.Record{{Ordinal: r.ordinal, Index: 1, Total: 1, Origin: 1, Client: client,
		Time: int64(r.ordinal) * 1e9, Payload: []byte(payload), Rules: 9}})[0]
}

func (r *replica) want(client [32]byte, payload, result string) {
	r.Helper()
	if got := r.send(client, payload); string(got) != result {
		r.Errorf("%.200q: got %s, want %s", payload, got, result)
	}
}

func (r *replica) refuses(client [32]byte, payload, message string) {
	r.Helper()
	r.want(client, payload, `{"error":"`+message+`"}`)
}

// first has the fields of a payment in the first ordinal.
const first = `"payer":"north","ref":"a","payee":"south","amount":100,"time":"1970-01-01T00:00:01Z"`

func TestPay(t *testing.T) {
	r := newReplica(t)
	r.want(north, payJSON("a", "south", 100), "{"+first+"}")
	r.want(north, payJSON("a", "south", 100), "{"+first+"}") // although the cap is reached
	r.refuses(north, payJSON("a", "south", 99), "a: another payment has this ref")
	r.refuses(north, payJSON("b", "south", 1), "b: the amount exceeds the debit cap")
	r.refuses(south, payJSON("a", "north", 101), "a: the amount exceeds the debit cap")
	r.send(south, payJSON("a", "north", 30)) // each payer has its own refs
	r.want(north, `{"balance":{}}`, `{"member":"north","balance":-70,"debit_cap":100}`)
	r.want(south, `{"balance":{}}`, `{"member":"south","balance":70,"debit_cap":0}`)
}

func TestAccess(t *testing.T) {
	r := newReplica(t)
	r.send(north, payJSON("a", "south", 100))
	const lookup = `{"payment":{"payer":"north","ref":"a"}}`
	r.want(north, lookup, "{"+first+"}")
	r.want(south, lookup, "{"+first+"}")
	r.want(east, lookup, string(r.send(east, `{"payment":{"payer":"north","ref":"absent"}}`)))
	r.refuses(south, `{"payment":{"payer":"south","ref":"a"}}`, "south is party to no such payment")
	r.want(south, `{"events":{"limit":9}}`, `{"events":[{"seq":1,`+first+`,"balance":100}],"next":1}`)
	r.want(east, `{"events":{"limit":9}}`, `{"events":[],"next":0}`)
	r.refuses(outsider, lookup, "the key belongs to no member")
	r.refuses(outsider, payJSON("a", "south", 1), "the key belongs to no member")
}

func TestCursorDetectsRollback(t *testing.T) {
	const next = `{"events":{"after":1,"time":"1970-01-01T00:00:01Z","limit":9}}`
	const lost = "event 1 does not exist, or was rolled back; read again from 0"
	r := newReplica(t)
	r.send(north, payJSON("a", "south", 100))
	r.want(south, next, `{"events":[],"next":1}`)
	restored := newReplica(t) // from before that payment
	restored.refuses(south, next, lost)
	restored.send(north, payJSON("b", "south", 1))
	restored.refuses(south, next, lost)
}

func TestImport(t *testing.T) {
	r := newReplica(t)
	a, b, c := orderJSON("a", "south", 1), orderJSON("b", "south", 2), orderJSON("c", "south", 4)
	r.want(north, importJSON(a, b), `{"added":2,"existing":0}`)
	r.refuses(north, importJSON(c, orderJSON("a", "south", 8)), "a: another payment has this ref")
	r.want(north, importJSON(a, b, c), `{"added":1,"existing":2}`) // the refusal has undone c
	r.want(north, `{"balance":{}}`, `{"member":"north","balance":-7,"debit_cap":100}`)
	r.refuses(north, importJSON(strings.Repeat(a+",", maxImport)+a), "an import has at most 100 orders; split it")
}

// The largest imports must fit the budget of an update, and the largest page the limit of a result.
func TestLargestImportsAndPages(t *testing.T) {
	r := newReplica(t)
	const total, amount = maxPage + maxImport, 900_000_000
	var orders []string
	for i := range total {
		orders = append(orders, orderJSON(fmt.Sprintf("%064d", i*7919%total), "south", amount))
		if len(orders) == maxImport {
			r.want(east, importJSON(orders...), `{"added":100,"existing":0}`)
			orders = nil
		}
	}
	var seen int64
	var p page
	for _, size := range []int{maxPage, maxImport, 0} {
		result := r.send(south, fmt.Sprintf(`{"events":{"after":%d,"limit":%d}}`, p.Next, maxPage))
		err := json.Unmarshal(result, &p)
		if err != nil || len(p.Events) != size || len(result) > 1<<20 {
			t.Fatalf("got %d events in %d bytes, want %d: %v", len(p.Events), len(result), size, err)
		}
		for _, e := range p.Events {
			seen++
			if e.Seq != seen || e.Balance != seen*amount {
				t.Fatalf("event %d is %+v", seen, e)
			}
		}
	}
	if p.Next != total {
		t.Errorf("an empty page moves the cursor to %d", p.Next)
	}
}

func TestBadInput(t *testing.T) {
	r := newReplica(t)
	for message, payloads := range map[string][]string{
		"invalid request": {"", "null", "{}", "[]", `{"Pay":{}}`, `{"pay":{},"balance":{}}`, `{"pay":{},"pay":{}}`,
			`{"pay":{"amount":1,"amount":2}}`, "{\"pay\":{\"ref\":\"\xff\"}}", `{"balance":{}}x`},
		"invalid argument": {`{"pay":{"payer":"south"}}`, `{"pay":{"amount":1.5}}`, `{"pay":{"amount":"1"}}`,
			`{"pay":{"amount":9223372036854775808}}`, `{"import":{}}`, `{"balance":{"member":"south"}}`},
		"a ref needs 1 to 64 letters, digits or characters of _.:/-": {`{"pay":null}`, payJSON("a\n", "south", 1),
			payJSON(strings.Repeat("a", 65), "south", 1)},
		"a: the payee must be another member": {payJSON("a", "north", 1), payJSON("a", "west", 1)},
		"a: the amount must be positive":      {payJSON("a", "south", 0), payJSON("a", "south", -1)},
		"a: the amount exceeds the debit cap": {payJSON("a", "south", 1<<63-1)},
		"the limit must be from 1 to 1000":    {`{"events":{}}`, `{"events":{"limit":-1}}`, `{"events":{"limit":1001}}`},
	} {
		for _, payload := range payloads {
			r.refuses(north, payload, message)
		}
	}
	r.want(north, `{"events":{"limit":1}}`, `{"events":[],"next":0}`)
}
