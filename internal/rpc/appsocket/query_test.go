package appsocket

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
)

// ask calls Ask on a goroutine, as a replica does; what it returns comes in words.
func ask(s *Server, payload string) <-chan string {
	done := make(chan string, 1)
	go func() {
		result, ok, asked := s.Ask([]byte(payload))
		done <- fmt.Sprintf("%q %v %v", result, ok, asked)
	}()
	return done
}

const unasked = `"" false false`

func wantAsked(t *testing.T, done <-chan string, want string) {
	t.Helper()
	if got := <-done; got != want {
		t.Fatalf("%s, want %s", got, want)
	}
}

// TestQueries: a process is asked one at a time, after it knows its version; one that leaves is not waited for.
func TestQueries(t *testing.T) {
	t.Parallel()
	s, dir := start(t)
	wantAsked(t, ask(s, "nobody is there"), unasked)
	p := connect(t, dir)
	p.attach(Attach{Resume: true, Newest: 2, Queries: true})
	if err := s.Version(2, 1); err != nil || s.Mute() {
		t.Fatal(err, s.Mute())
	}
	done := ask(s, "get")
	if r, err := ParseRole(p.next(KindRole)); err != nil || r != (Role{2, 1}) || string(p.next(KindQuery)) != "get" {
		t.Fatal(r, err)
	}
	p.send(Answer{Result: []byte("7")}.Append(nil))
	wantAsked(t, done, `"7" true true`)
	given := deliver(s, batch(1, 2))
	p.answer(p.records())
	wantEcho(t, given, batch(1, 2))
	done = ask(s, "set")
	p.next(KindQuery)
	p.send(Answer{NoQuery: true}.Append(nil))
	wantAsked(t, done, `"" false true`)
	done = ask(s, "the last")
	p.next(KindQuery)
	p.send([]byte{2, 0, 0, 0, KindAnswer, 3})
	p.refused(Protocol)
	wantAsked(t, done, unasked)
}

// askSeveral is ask for AskSeveral. Each result is shown by its length, or -1 if the payload is no query.
func askSeveral(s *Server, payloads ...string) <-chan string {
	done := make(chan string, 1)
	go func() {
		var sizes []int
		for _, result := range s.AskSeveral(bytes.Fields([]byte(strings.Join(payloads, " "))), time.Second) {
			if sizes = append(sizes, len(result)); result == nil {
				sizes[len(sizes)-1] = -1
			}
		}
		done <- fmt.Sprint(sizes)
	}()
	return done
}

func TestSeveralQueries(t *testing.T) {
	t.Parallel()
	empty, none, end := Answer{}.Append(nil), Answer{NoQuery: true}.Append(nil), AppendEmpty(nil, KindAnswered)
	large := Answer{Result: make([]byte, MaxResult/2+1)}.Append(nil)
	for name, c := range map[string]struct {
		frames [][]byte
		want   string // "[]" if the process is refused
		room   int
	}{
		"all":             {[][]byte{empty, none, empty, end}, "[0 -1 0]", 6},
		"the first":       {[][]byte{none, end}, "[-1]", 2},
		"up to the limit": {[][]byte{large, large, end}, "[524289 524289]", 4},
		"none":            {[][]byte{end}, "[]", 1},
		"too many":        {[][]byte{empty, empty, empty, empty}, "[]", 1},
		"too much":        {[][]byte{large, large, empty}, "[]", 1},
	} {
		s, dir := start(t)
		p := connect(t, dir)
		p.attach(Attach{Resume: true, Queries: true, Several: true})
		done := askSeveral(s, "a", "b", "c")
		if q, err := ParseQueries(p.next(KindQueries)); err != nil || fmt.Sprintf("%s", q) != "{1s [a b c]}" {
			t.Fatal(q, err)
		}
		if p.send(bytes.Join(c.frames, nil)); c.want == "[]" {
			p.refused(Protocol)
		}
		if got := <-done; got != c.want || s.QueryRoom() != c.room {
			t.Errorf("%s: %s and room for %d, want %s and %d", name, got, s.QueryRoom(), c.want, c.room)
		}
	}
}

// A process gets a single Query if it has not asked for more, or if the next payload does not fit into the frame.
func TestSingleQueries(t *testing.T) {
	t.Parallel()
	for several, second := range map[bool]string{false: "b", true: strings.Repeat("b", recordsSize)} {
		s, dir := start(t)
		p := connect(t, dir)
		p.attach(Attach{Resume: true, Queries: true, Several: several})
		done := askSeveral(s, "a", second)
		if got := string(p.next(KindQuery)); got != "a" {
			t.Fatal(got)
		}
		p.send(Answer{Result: []byte("7")}.Append(nil))
		if wantAsked(t, done, "[1]"); !several && s.QueryRoom() != 1 {
			t.Errorf("room for %d queries", s.QueryRoom())
		}
	}
}

// TestWhoIsNotAsked: a process that knows no queries gets none, nor does one whose state is not that of the stream.
func TestWhoIsNotAsked(t *testing.T) {
	t.Parallel()
	s, dir := start(t)
	old := connect(t, dir)
	old.attach(Attach{Resume: true})
	given := deliver(s, batch(1, 2))
	old.answer(old.records())
	wantEcho(t, given, batch(1, 2))
	if wantAsked(t, ask(s, "get"), unasked); !s.Mute() {
		t.Error("it is thought to answer queries")
	}
	old.send(Answer{}.Append(nil))
	old.refused(Protocol)
	connect(t, dir).attach(Attach{Resume: true, Way: app.EnginesWay, Queries: true}) // without a state
	if wantAsked(t, ask(s, "get"), unasked); s.Mute() {
		t.Error("it is thought to answer no queries")
	}
}

// TestQueryVectors: the frames are those of docs/spec/application-socket.md, and nothing else is taken for them.
func TestQueryVectors(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/spec/application-socket.md")
	if err != nil {
		t.Fatal(err)
	}
	a := Attach{Version: Version, Resume: true, Way: app.EnginesWay, Queries: true}
	for name, frame := range map[string][]byte{
		"attach":           a.Append(nil),
		"query":            AppendQuery(nil, []byte("get")),
		"answer":           Answer{Result: []byte("7")}.Append(nil),
		"answer, no query": Answer{NoQuery: true}.Append(nil),

		"queries `get` and `x`, 1 ms": Queries{time.Millisecond, [][]byte{[]byte("get"), []byte("x")}}.Append(nil),
	} {
		line := name + ": " + hex.EncodeToString(frame)
		if !strings.Contains(strings.ReplaceAll(string(page), "\n  ", ""), line+"\n") {
			t.Errorf("the page does not have %s", line)
		}
	}
	body := a.Append(nil)[5:]
	if got, err := ParseAttach(body); err != nil || got != a {
		t.Errorf("%+v, %v", got, err)
	}
	body[len(body)-1] = 0
	if _, err := ParseAttach(body); err == nil {
		t.Error("an Attach that ends with 0 was accepted")
	}
	for _, body := range []string{"", "\x03", "\x01x", "\x02x"} {
		if got, err := parseAnswer([]byte(body)); err == nil {
			t.Errorf("%q: %+v", body, got)
		}
	}
}
