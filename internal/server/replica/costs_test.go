//go:build !race

package replica

import (
	"crypto/ed25519"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/textfile/textfiletest"
)

// giveUp is when the test fails because a request got no answer.
const giveUp = 2 * time.Minute

// budget is a row of the table in docs/internals/limits.md, in bytes.
type budget struct{ allocated, reply int }

// budgets returns the rows by protocol and request, such as "client Ping".
func budgets(t *testing.T) map[string]budget {
	rows := map[string]budget{}
	row := "(?m)^\\| (\\w+) \\| `(\\w+)` \\|[^|]*\\| (\\d+) \\| (\\d+) \\|"
	for _, m := range matches(t, "../../../docs/internals/limits.md", row) {
		allocated, _ := strconv.Atoi(m[3])
		reply, _ := strconv.Atoi(m[4])
		rows[m[1]+" "+m[2]] = budget{allocated << 10, reply << 10}
	}
	return rows
}

// matches returns the matches of a pattern in files, other than tests.
func matches(t *testing.T, glob, pattern string) (all [][]string) {
	names, err := filepath.Glob(glob)
	check(t, err)
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, "_test.go") }) {
		text, err := os.ReadFile(name)
		check(t, err)
		all = append(all, regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1)...)
	}
	return all
}

// TestEveryRequestHasACost: the table has a row for each kind of request that the protocols declare, and no other.
func TestEveryRequestHasACost(t *testing.T) {
	t.Parallel()
	kinds := []string{"tls handshake", "operator other"}
	for _, m := range matches(t, "../../rpc/operator/*.go", `\bask[A-Z]\w* += "(\w+)"`) {
		kinds = append(kinds, "operator "+m[1])
	}
	for _, m := range matches(t, "../../rpc/clientwire/*.go", `\bKind(\w+) +Kind = `) {
		replies := []string{"Welcome", "Reject", "Reply", "Refused", "Pong", "Answer", "Result", "Denied", "Progress",
			"Digest"}
		if !slices.Contains(replies, m[1]) {
			kinds = append(kinds, "client "+m[1])
		}
	}
	topics := matches(t, "../../apply/follower/*.go", `(?s)const \((\n\t\w+ +Topic = iota.*?)\n\)`)[0][1]
	for _, m := range regexp.MustCompile(`\n\t(\w+)`).FindAllStringSubmatch(topics, -1) {
		kinds = append(kinds, "reader "+m[1])
	}
	slices.Sort(kinds)
	if rows := slices.Sorted(maps.Keys(budgets(t))); !slices.Equal(rows, kinds) {
		t.Errorf("docs/internals/limits.md has\n%q\nand the code has\n%q", rows, kinds)
	}
}

// costs measures requests against their rows.
type costs struct {
	*fullMember
	t        *testing.T
	rows     map[string]budget
	measured map[string]bool
	buffer   []byte // for replies, so that reading them allocates nothing
	parties  int
}

// TestRequestCosts: see docs/internals/limits.md. It is not parallel, because it counts the allocations of the
// process.
//
//make:gates
func TestRequestCosts(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := &costs{fullMember: openFull(t), t: t, rows: budgets(t), measured: map[string]bool{}, buffer: make([]byte, 9<<20)}
	c.operatorRequests()
	c.rosterRequests()
	c.readerRequests()
	c.clientRequests()
	c.crossingRequests()
	for kind := range c.rows {
		if !c.measured[kind] {
			t.Errorf("%s is not measured", kind)
		}
	}
}

// measure runs a request, which returns the size of its reply. The replica also allocates while it is idle, so a
// request that is over its budget is repeated.
func (c *costs) measure(kind string, request func() (reply int)) {
	c.t.Helper()
	c.measured[kind] = true
	var allocated, reply, allowed int
	for range 5 {
		before := c.ports.operators.Charged()
		allocated, allowed = textfiletest.Allocated(func() { reply = request() }), c.rows[kind].allocated
		if strings.HasPrefix(kind, "operator") && kind != "operator read" { // which includes a handshake here
			allowed = min(allowed, 32*int(c.ports.operators.Charged()-before))
		}
		if allocated <= allowed {
			break
		}
	}
	c.t.Logf("%-20s allocated %6d KiB of %6d, reply %7d bytes", kind, allocated>>10, allowed>>10, reply)
	if allocated > allowed || reply > c.rows[kind].reply {
		c.t.Errorf("%s exceeds its budget", kind)
	}
}

func framed(body []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), body...)
}

// exchange sends a frame of the operator or reader protocol, and returns the body of the answer.
func (c *costs) exchange(conn net.Conn, frame []byte) []byte {
	check(c.t, conn.SetDeadline(time.Now().Add(giveUp)))
	_, err := conn.Write(frame)
	check(c.t, err)
	_, err = io.ReadFull(conn, c.buffer[:4])
	check(c.t, err)
	body := c.buffer[:binary.LittleEndian.Uint32(c.buffer)]
	_, err = io.ReadFull(conn, body)
	check(c.t, err)
	return body
}

// ask measures an operator request, whose answer must contain want. Each attempt is a new party, which has no debt.
func (c *costs) ask(kind, fields, want string) {
	c.t.Helper()
	frame := framed([]byte(`{"ask":"` + kind + `"` + fields + `}`))
	c.measure("operator "+kind, func() int {
		here, there := net.Pipe()
		defer here.Close()
		c.parties++
		party := quota.Key([32]byte{byte(c.parties)})
		go func() { _ = c.ports.operators.Serve(there, c.fullMember, party, nil) }()
		if kind == "renew" {
			c.exchange(here, framed([]byte(`{"ask":"challenge"}`)))
		}
		answer := c.exchange(here, frame)
		if start := string(answer[:min(len(answer), 1000)]); !strings.Contains(start, want) {
			c.t.Errorf("%s: the answer lacks %q: %s", kind, want, start)
		}
		return len(answer)
	})
}

func (c *costs) field(name string, value any) string {
	text, err := json.Marshal(value)
	check(c.t, err)
	return fmt.Sprintf(",%q:%s", name, text)
}

func (c *costs) operatorRequests() {
	stable, _ := c.node.Checkpoint()
	c.ask("state", "", `"operators"`)
	c.ask("challenge", "", `"challenge"`)
	c.ask("attest", c.field("ordinal", stable.Ordinal), `"signature"`)
	c.ask("attest", c.field("ordinal", 1<<40), `"snapshots":true}`)
	c.ask("checkpoint", "", "only a reader")
	c.ask("chain", c.field("after", 0), `"change"`)
	c.ask("chain", c.field("after", c.largest.Change.Epoch-1), `"change"`)
	c.ask("chain", c.field("after", 1<<31), `{"version":1}`)
	c.ask("chain", c.field("current", true), `"settings"`)
	c.ask("configuration", c.field("after", c.largest.Change.Epoch-1), `"configuration"`)
	c.ask("configuration", c.field("after", 1<<31), "lacks that configuration")
	c.ask("find", c.field("digest", operator.Digest(c.largest.Digest())), `"change"`)
	c.ask("find", c.field("digest", operator.Digest{}), `{"version":1}`)
	forged := reconfig.Decision{Epoch: c.cfg.Cluster.Epoch + 1, Until: c.largest.Change.Until,
		Votes: []reconfig.Vote{{Replica: 1}}}
	c.ask("decide", c.field("decision", forged.Payload()), "not a valid reconfiguration certificate")
	c.ask("decide", c.field("decision", make([]byte, 6<<20)), "not a valid reconfiguration certificate")

	appeal := reconfig.NewAppeal(gatewaytest.Key("operator0"), c.cfg.Cluster)
	c.ask("seal", c.field("appeal", map[string][]byte{"operator": appeal.Operator}), "not signed by an operator")
	c.ask("seal", c.field("appeal", map[string][]byte{"operator": appeal.Operator, "signature": appeal.Signature}),
		`"sealed"`)

	var notice reconfig.Notice // correct signers, another epoch
	other := c.cfg.Cluster
	other.Clients = nil
	for i := range 64 {
		notice.Resigned = append(notice.Resigned, reconfig.Resign(gatewaytest.Key(fmt.Sprint("r", i+1)), other, i+1))
		consent := reconfig.Consent(gatewaytest.Key(fmt.Sprint("operator", i)), other)
		notice.Consent = append(notice.Consent, consent.Consent...)
	}
	c.ask("reset", c.field("reset", notice.Text()), `"resigned":[]`)
	notice.Resigned = append(notice.Resigned, notice.Resigned...)
	c.ask("reset", c.field("reset", notice.Text()), "twice")

	replayed := `,"change":` + string(c.largest.Encode())
	altered := strings.Replace(replayed, `"next": "`, `"next": "`+strings.Repeat("#", 4<<20), 1)
	for _, kind := range []string{"vote", "survive", "offer", "accept"} {
		c.ask(kind, replayed, "the change begins epoch")
		c.ask(kind, altered, "does not match this document")
	}
	c.ask("prepare", altered, "does not match this document")
	c.ask("prepare", replayed, "")
	c.ask("migration", altered, "does not match this document")
	c.ask("migration", c.field("trial", reconfig.TrialRequest{Version: 1}), "lacks an operator")
	c.ask("complete", c.field("digest", operator.Digest(c.largest.Digest()))+c.field("proof", make([]byte, 64)),
		"the completion is not")
	c.ask("renew", altered, "operators have to sign")
	c.ask("other", c.field("new", strings.Repeat("x", 8<<20)), `"unknown":true`)
	c.ask("other", `,"new":[`+strings.Repeat("{},", 2<<20)+"0]", "malformed request")
}

// rosterRequests measures a chain that skips no epoch, and fills an answer.
func (c *costs) rosterRequests() {
	const first, last = 100_000, 105_000
	key := func(epoch uint32) ed25519.PrivateKey { return gatewaytest.Key(fmt.Sprint(epoch)) }
	roster := func(epoch uint32) succession.Roster {
		return succession.Roster{Cluster: c.cfg.Cluster.ID, Epoch: epoch, Kind: succession.Rotation, Config: [32]byte{1},
			Keys: []ed25519.PublicKey{key(epoch).Public().(ed25519.PublicKey)}}
	}
	for epoch := uint32(first); epoch < last; epoch++ {
		c.Rosters().Enter(roster(epoch), roster(epoch+1), key(epoch))
	}
	check(c.t, c.replica.opening.dir.SaveRosters())
	c.ask("rosters", c.field("rosters", map[string]any{"trusted": roster(first).Encode(), "to": last}), `"rosters"`)
	c.ask("rosters", c.field("rosters", map[string]any{"trusted": make([]byte, 6<<20)}), "invalid roster")
	offer := c.Rosters().Range(last, last).Encode()
	request := map[string]any{"from": last - succession.Window + 1, "to": last, "offer": offer}
	c.ask("ledger", c.field("rosters", request), `"rosters"`)
	request["offer"] = slices.Repeat(offer, 6<<20/len(offer))
	c.ask("ledger", c.field("rosters", request), "invalid")
}

// counted counts the bytes that are read from a connection.
type counted struct {
	net.Conn
	bytes int
}

func (c *counted) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes += n
	return n, err
}

// dial makes a TLS connection to the client port.
func (c *costs) dial(protocol string) (*tls.Conn, *counted) {
	self := c.cfg.Cluster.Replicas[0]
	cert, err := clientwire.Certificate(gatewaytest.Key("client"))
	check(c.t, err)
	tcp, err := net.Dial("tcp", self.ClientAddress)
	check(c.t, err)
	c.t.Cleanup(func() { tcp.Close() })
	cfg, raw := clientwire.ClientTLS(cert, self.PublicKey), &counted{Conn: tcp}
	cfg.NextProtos = []string{protocol}
	conn := tls.Client(raw, cfg)
	check(c.t, conn.Handshake())
	return conn, raw
}

func (c *costs) readerRequests() {
	var conn net.Conn
	read := framed([]byte(`{"ask":"read"` + c.field("digest", operator.Digest(c.ports.digest)) + `}`))
	c.measure("operator read", func() int {
		conn, _ = c.dial(clientwire.OperatorALPN)
		return len(c.exchange(conn, read))
	})
	ask := func(kind string, q follower.Question, least int) {
		frame := framed(q.Append(nil))
		c.measure("reader "+kind, func() int {
			size := len(c.exchange(conn, frame))
			if size < least {
				c.t.Errorf("%s: the answer has only %d bytes", kind, size)
			}
			return size
		})
	}
	oldest := c.node.Records().Oldest()
	ask("Marks", follower.Question{Topic: follower.Marks}, 1)
	ask("Checkpoints", follower.Question{Topic: follower.Checkpoints}, 1)
	ask("Digests", follower.Question{Topic: follower.Digests, Ordinal: oldest}, 1000)
	ask("Records", follower.Question{Topic: follower.Records, Ordinal: c.node.Records().Position().Ordinal - 30, Index: 1},
		follower.BatchBytes*9/10)
	ask("Records", follower.Question{Topic: follower.Records, Ordinal: oldest, Index: 1 << 30}, 1)
	stable, _ := c.node.Checkpoint()
	session := uint64(0)
	for _, request := range [][2]byte{{1, 0}, {2, 0}, {3, 0}, {3, 1}} { // manifest, hashes, two blocks
		for _, digest := range [][32]byte{stable.Digest, {}} {
			c.measure("reader Blocks", func() int {
				session++
				b := binary.LittleEndian.AppendUint64([]byte{byte(follower.Blocks), 1, request[0]}, session)
				b = binary.LittleEndian.AppendUint64(append(b, digest[:]...), 0)
				return len(c.exchange(conn, framed(append(b, 1, 0, 0, 0, 0, 0, request[1], 0, 0, 0))))
			})
		}
	}
}

func (c *costs) clientRequests() {
	var conn net.Conn
	exchange := func(frame []byte, want clientwire.Kind) int {
		check(c.t, conn.SetDeadline(time.Now().Add(giveUp)))
		_, err := conn.Write(frame)
		check(c.t, err)
		_, err = io.ReadFull(conn, c.buffer[:clientwire.HeaderSize])
		check(c.t, err)
		kind, size, err := clientwire.ParseHeader(c.buffer[:clientwire.HeaderSize], clientwire.MaxResultFrame)
		check(c.t, err)
		if _, err = io.ReadFull(conn, c.buffer[:size]); err != nil || kind != want {
			c.t.Fatalf("a frame of kind %d, want %d: %.40q, error %v", kind, want, c.buffer[:size], err)
		}
		return size
	}
	c.measure("tls handshake", func() int {
		_, raw := c.dial(clientwire.ALPN)
		return raw.bytes
	})
	hello := clientwire.Hello{Version: clientwire.Version, Cluster: c.cfg.Cluster.ID, Signed: true}
	c.measure("client Hello", func() int {
		conn, _ = c.dial(clientwire.BatchALPN)
		return exchange(clientwire.AppendHello(nil, hello), clientwire.KindWelcome)
	})
	send := func(kind string, frame []byte, want clientwire.Kind) {
		c.measure("client "+kind, func() int { return exchange(frame, want) })
	}
	for _, number := range []uint64{1, clientwire.Differs | 1, clientwire.Numbers} {
		send("Ping", clientwire.AppendPing(nil, clientwire.KindPing, number), clientwire.KindPong)
	}
	next, err := clientwire.ParsePing(c.buffer[:8])
	check(c.t, err)
	u := wire.Update{Client: wire.ClientID(publicKey("client")), Seq: next&^clientwire.Numbers + 2,
		Payload: append([]byte("large"), make([]byte, c.cfg.Cluster.Limits.UpdateBytes-5)...)}
	submit := clientwire.Submit{Seq: u.Seq, Signed: true, Payload: u.Payload}
	send("Submit", clientwire.AppendSubmit(nil, &submit), clientwire.KindRefused) // forged
	submit.Sig = wire.Signature(ed25519.Sign(gatewaytest.Key("client"), wire.UpdateStatement(c.cfg.Cluster.ID, &u)))
	send("Submit", clientwire.AppendSubmit(nil, &submit), clientwire.KindReply) // new
	short := wire.Update{Client: u.Client, Seq: u.Seq - 1, Payload: []byte("large")}
	repeated := clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: short.Seq, Signed: true, Payload: short.Payload,
		Sig: wire.Signature(ed25519.Sign(gatewaytest.Key("client"), wire.UpdateStatement(c.cfg.Cluster.ID, &short)))})
	exchange(repeated, clientwire.KindReply)
	send("Submit", repeated, clientwire.KindReply)
	submit.Payload = nil
	send("Submit", clientwire.AppendSubmit(nil, &submit), clientwire.KindRefused) // a used number
	submit.Payload = make([]byte, clientwire.MaxPayload)
	send("Submit", clientwire.AppendSubmit(nil, &submit), clientwire.KindRefused) // oversized, with a used number
	submit.Seq += 2 * wire.MaxBatchUpdates
	send("Submit", clientwire.AppendSubmit(nil, &submit), clientwire.KindRefused) // oversized
	c.batchRequests(u.Seq+1, exchange)
	for _, atLeast := range []uint64{0, 1 << 40} {
		query := clientwire.Query{AtLeast: atLeast, Payload: u.Payload}
		send("Query", clientwire.AppendQuery(nil, &query), clientwire.KindAnswer)
	}
	conn, _ = c.dial(clientwire.DigestALPN)
	exchange(clientwire.AppendHello(nil, hello), clientwire.KindWelcome)
	exchange(nil, clientwire.KindProgress)
	send("Watch", clientwire.AppendWatch(nil, u.Seq), clientwire.KindResult)
	send("Fetch", clientwire.AppendPing(nil, clientwire.KindFetch, u.Seq), clientwire.KindResult)
	c.measure("client Release", func() int {
		release := clientwire.AppendPing(nil, clientwire.KindRelease, u.Seq)
		return exchange(clientwire.AppendPing(release, clientwire.KindPing, 1), clientwire.KindProgress) +
			exchange(nil, clientwire.KindPong)
	})
	conn, _ = c.dial(clientwire.ViewALPN)
	exchange(clientwire.AppendHello(nil, hello), clientwire.KindWelcome)
	exchange(nil, clientwire.KindProgress)
	aligned := clientwire.Query{Period: clientwire.ShortestPeriod, Payload: u.Payload}
	send("AlignedQuery", clientwire.AppendQuery(nil, &aligned), clientwire.KindAnswer)
}

// crossingRequests replaces the gateway, as a new epoch does.
func (c *costs) crossingRequests() {
	conn, _ := c.dial(clientwire.EpochALPN)
	hello := clientwire.Hello{Version: clientwire.Version, Cluster: c.cfg.Cluster.ID}
	c.exchange(conn, clientwire.AppendHello(nil, hello))
	c.exchange(conn, nil) // Progress
	c.measure("client Defer", func() int {
		frames := clientwire.AppendPing(clientwire.AppendDefer(nil, clientwire.Defer{From: 1}), clientwire.KindPing, 1)
		return len(c.exchange(conn, frames)) + len(c.exchange(conn, nil))
	})
	request := framed([]byte(`{"ask":"session","after":1000}`))
	check(c.t, c.gateway.Move())
	c.exchange(conn, nil) // Leave
	l, err := c.replica.opening.clients.lease()
	check(c.t, err)
	next, err := gateway.Start(l, c.gatewayConfig(c.replica), backend{c.node})
	check(c.t, err)
	defer next.Close()
	leave := clientwire.AppendLeave(nil)
	c.measure("client Leave", func() int {
		size := len(c.exchange(conn, append(leave, request...)))
		leave = nil
		return size
	})
	c.measure("operator session", func() int { return len(c.exchange(conn, request)) })
}

// batchRequests measures the batch with the most members: forged, new and repeated.
func (c *costs) batchRequests(first uint64, exchange func([]byte, clientwire.Kind) int) {
	batch, client := make(wire.Batch, wire.MaxBatchUpdates), wire.ClientID(publicKey("client"))
	for i := range batch {
		batch[i] = wire.Update{Client: client, Seq: first + uint64(i), Payload: []byte{1}}
	}
	batch[0].Sig = wire.Signature{1}
	for _, want := range []clientwire.Kind{clientwire.KindRefused, clientwire.KindReply, clientwire.KindReply} {
		frame := clientwire.AppendBatch(nil, batch)
		c.measure("client Batch", func() int {
			size := exchange(frame, want)
			for range len(batch) - 1 {
				size += exchange(nil, want)
			}
			return size
		})
		batch[0].Sig = wire.Signature(ed25519.Sign(gatewaytest.Key("client"), batch.AppendStatement(nil, c.cfg.Cluster.ID)))
	}
}
