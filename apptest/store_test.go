package apptest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// store is a correct key-value store. The tests override single methods of it.
type store struct {
	Data   map[string]string
	Writes int

	// hook, if set, may change the result of each valid write.
	hook func(r app.Record, result string) string
}

func newStore() *store { return &store{Data: map[string]string{}} }

var workload = apptest.Options{
	Update: func(r *rand.Rand) []byte {
		if r.IntN(4) == 0 {
			return fmt.Appendf(nil, "del k%d", r.IntN(6))
		}
		return fmt.Appendf(nil, "put k%d v%d", r.IntN(6), r.IntN(100))
	},
	Queries: []string{"get k1", "get k2", "get k9", "keys"},
	Count:   50,
}

func (s *store) execute(r app.Record) []byte {
	if answer, ok := s.Query(r.Payload); ok {
		return answer
	}
	words := strings.Fields(strings.ToValidUTF8(string(r.Payload), "?"))
	var old string
	switch {
	case len(words) == 3 && words[0] == "put":
		old, s.Data[words[1]] = s.Data[words[1]], words[2]
	case len(words) == 2 && words[0] == "del":
		old = s.Data[words[1]]
		delete(s.Data, words[1])
	default:
		return []byte("invalid")
	}
	s.Writes++
	result := fmt.Sprint(s.Writes, " ", old)
	if s.hook != nil {
		result = s.hook(r, result)
	}
	return []byte(result)
}

func (s *store) Deliver(batch []app.Record) [][]byte { return app.Func(s.execute).Deliver(batch) }

func (s *store) Query(payload []byte) ([]byte, bool) {
	if key, ok := strings.CutPrefix(string(payload), "get "); ok {
		return []byte(s.Data[key]), true
	}
	if string(payload) == "keys" {
		return []byte(strings.Join(slices.Sorted(maps.Keys(s.Data)), ",")), true
	}
	return nil, false
}

func (s *store) Snapshot() (app.Snapshot, error) {
	state, err := json.Marshal(s)
	return app.Bytes(state), err
}

func (s *store) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	s.Data = nil
	return json.Unmarshal(state, s)
}

// variant is a store with some methods replaced.
type variant struct {
	*store
	id       int
	dir      string
	deliver  func([]app.Record) [][]byte
	query    func([]byte) ([]byte, bool)
	snapshot func() (app.Snapshot, error)
	restore  func(io.Reader) error
	close    func() error
}

func (v *variant) Deliver(batch []app.Record) [][]byte { return v.deliver(batch) }
func (v *variant) Query(p []byte) ([]byte, bool)       { return v.query(p) }
func (v *variant) Snapshot() (app.Snapshot, error)     { return v.snapshot() }
func (v *variant) Restore(from io.Reader) error        { return v.restore(from) }
func (v *variant) Close() error                        { return v.close() }

type factory = func(id int, dir string) (app.Application, error)

func vary(change func(v *variant)) factory {
	return func(id int, dir string) (app.Application, error) {
		s := newStore()
		v := &variant{s, id, dir, s.Deliver, s.Query, s.Snapshot, s.Restore, func() error { return nil }}
		change(v)
		return v, nil
	}
}

// appending returns a store that appends a value to the result of each write.
func appending(extra func(v *variant, r app.Record) any) factory {
	return vary(func(v *variant) {
		v.hook = func(r app.Record, result string) string { return fmt.Sprint(result, " ", extra(v, r)) }
	})
}

// bare returns an application that has only Deliver. start creates the state of an instance.
func bare(start func() app.Func) factory {
	return func(int, string) (app.Application, error) { return start(), nil }
}

// lazy is a snapshot that calls a function in WriteTo.
type lazy struct {
	write   func(io.Writer) error
	release func()
}

func (l lazy) WriteTo(to io.Writer) (int64, error) { return 0, l.write(to) }

func (l lazy) Release() {
	if l.release != nil {
		l.release()
	}
}

// paged keeps its state in two pages.
type paged struct {
	pages [2]*page
	// digest, if not nil, returns the digest for app.WritePage.
	digest func(*[app.PageBytes]byte) [32]byte
	// The defects.
	inPlace, keepsPages bool
}

type page struct {
	*app.Page
	data *[app.PageBytes]byte
}

func newPaged(p paged) factory {
	return func(int, string) (app.Application, error) {
		a := p
		for i := range a.pages {
			a.pages[i] = &page{new(app.Page), new([app.PageBytes]byte)}
		}
		return &a, nil
	}
}

func (p *paged) Deliver(batch []app.Record) [][]byte {
	var copied [2]bool
	return app.Func(func(r app.Record) []byte {
		i := len(r.Payload) % 2
		if !copied[i] {
			next := &page{new(app.Page), new(*p.pages[i].data)}
			if p.inPlace {
				next.Page = p.pages[i].Page
			}
			p.pages[i], copied[i] = next, true
		}
		p.pages[i].data[r.Ordinal]++
		return nil
	}).Deliver(batch)
}

func (p *paged) Snapshot() (app.Snapshot, error) {
	pages := p.pages
	return lazy{write: func(to io.Writer) error {
		for _, page := range pages {
			write := page.Write
			if p.digest != nil {
				write = func(to io.Writer, load func() ([]byte, error)) error {
					return app.WritePage(to, p.digest(page.data), load)
				}
			}
			if err := write(to, func() ([]byte, error) { return page.data[:], nil }); err != nil {
				return err
			}
		}
		return nil
	}}, nil
}

func (p *paged) Restore(from io.Reader) error {
	for i, old := range p.pages {
		p.pages[i] = &page{new(app.Page), new([app.PageBytes]byte)}
		if err := p.pages[i].Read(from, p.pages[i].data); err != nil {
			return err
		}
		if p.keepsPages {
			p.pages[i].Page = old.Page
		}
	}
	return nil
}

// versioned is a store whose version 1 adds a key.
type versioned struct {
	*store
	oldest      int
	always      bool // the defect: it migrates at each call
	since, told int
}

func (v *versioned) NewestVersion() int  { return 2 }
func (v *versioned) SnapshotsSince() int { return v.since }

func (v *versioned) Version(version int, _ uint64) error {
	if version < v.oldest {
		return fmt.Errorf("version %d is no longer supported", version)
	}
	if v.told = version; version > 0 && (v.always || v.Data["migrated"] == "") {
		v.Data["migrated"] += "yes"
	}
	return nil
}

func (v *versioned) Snapshot() (app.Snapshot, error) {
	if v.told < v.since {
		panic("Snapshot was called too early")
	}
	return v.store.Snapshot()
}

func newVersioned(v versioned) factory {
	return func(int, string) (app.Application, error) {
		a := v
		a.store = newStore()
		return &a, nil
	}
}

// tally counts the updates of each length in an app.Pages.
type tally struct{ app.Pages }

func (t *tally) Deliver(batch []app.Record) [][]byte {
	return app.Func(func(r app.Record) []byte {
		count, offset := []byte{0}, int64(len(r.Payload)%3)*app.PageBytes/2
		_, _ = t.ReadAt(count, offset) // 0 after the end
		count[0]++
		if _, err := t.WriteAt(count, offset); err != nil {
			panic(err)
		}
		return count
	}).Deliver(batch)
}
