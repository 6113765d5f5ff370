package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Limits of the list of frontends.
const (
	// MaxFrontends is the length of the list.
	MaxFrontends = 256
	// FrontendLifetime is how long version 1 lists a frontend after its last announcement, in ordered time.
	FrontendLifetime = 30 * time.Second

	frontendURLs      = 16
	frontendTextBytes = 300 // of a name, a host or a URL
)

// ErrFrontendsFull reports that an announcement was refused, because MaxFrontends other frontends are listed.
var ErrFrontendsFull = errors.New("256 other frontends are listed")

// Frontend is an entry in the list of frontends.
type Frontend struct {
	Key  [32]byte // set by the store, from the signature of the update
	Seen int64    // set by the store: the ordered time of the last announcement, in Unix milliseconds

	Name string
	Host string // equal for frontends that share a loopback interface
	URLs []string
}

// Check reports whether a frontend may be listed. It uses no table or parser that could change between builds.
func (f *Frontend) Check() error {
	if len(f.URLs) > frontendURLs {
		return fmt.Errorf("%d client URLs, and the limit is %d", len(f.URLs), frontendURLs)
	}
	control := func(r rune) bool { return r < ' ' || r >= 0x7f && r < 0xa0 || r == 0xfffd } // or invalid UTF-8
	for _, text := range append([]string{f.Name, f.Host}, f.URLs...) {
		if len(text) > frontendTextBytes || strings.ContainsFunc(text, control) {
			return fmt.Errorf("%.40q is not printable text of at most %d bytes", text, frontendTextBytes)
		}
	}
	for _, url := range f.URLs {
		if !strings.HasPrefix(url, "http://") && !strings.HasPrefix(url, "https://") {
			return fmt.Errorf("%q is not an http or https URL", url)
		}
	}
	return nil
}

func (f *Frontend) encode(w *codec.Writer) {
	w.Bytes([]byte(f.Name))
	w.Bytes([]byte(f.Host))
	w.Count(len(f.URLs))
	for _, url := range f.URLs {
		w.Bytes([]byte(url))
	}
}

func decodeFrontend(r *codec.Reader) Frontend {
	f := Frontend{Name: string(r.Bytes()), Host: string(r.Bytes())}
	for range min(r.Count(), frontendURLs+1) {
		f.URLs = append(f.URLs, string(r.Bytes()))
	}
	if f.Check() != nil {
		r.Fail()
	}
	return f
}

// Announce is the request by which a frontend lists itself. It needs store version 1.
func Announce(f Frontend) Request {
	w := codec.Writer{frontendKind}
	w.Bool(true)
	f.encode(&w)
	return Request(w)
}

// AnnounceReplacing is Announce for a full list. The store does not know which frontends have been revoked, so the
// request names one. It needs store version 2.
func AnnounceReplacing(f Frontend, revoked [32]byte) Request {
	w := codec.Writer(Announce(f))
	w.Bytes(revoked[:])
	return Request(w)
}

// Frontends returns the frontends that have announced themselves, sorted by key, including revoked ones. In version 1,
// an entry expires after FrontendLifetime.
func (s *Store) Frontends() []Frontend {
	list := slices.Clone(*s.frontends.list.Load())
	if s.CurrentVersion() >= 2 {
		return list
	}
	oldest := s.Time() - FrontendLifetime.Milliseconds()
	return slices.DeleteFunc(list, func(f Frontend) bool { return f.Seen < oldest })
}

// announce executes an announcement, or in version 1 the withdrawal of a frontend that stops. A frontend can remove
// another's entry only if the list is full and it has no entry itself.
func (s *Store) announce(c call, r *codec.Reader) Outcome {
	var f Frontend
	var revoked []byte
	running, permanent := r.Bool(), s.CurrentVersion() >= 2
	if running {
		f = decodeFrontend(r)
	}
	if permanent && r.More() {
		revoked = r.Bytes()
	}
	if r.End() != nil || permanent && !running {
		return Outcome{Err: errNoRequest}
	}
	list := slices.DeleteFunc(s.Frontends(), func(old Frontend) bool { return old.Key == c.front })
	if len(list) >= MaxFrontends {
		list = slices.DeleteFunc(list, func(old Frontend) bool { return bytes.Equal(old.Key[:], revoked) })
	}
	if running {
		if len(list) >= MaxFrontends {
			return Outcome{Err: ErrFrontendsFull}
		}
		f.Key, f.Seen = c.front, s.Time()
		i, _ := slices.BinarySearchFunc(list, f, func(a, b Frontend) int { return bytes.Compare(a.Key[:], b.Key[:]) })
		list = slices.Insert(list, i, f)
	}
	s.frontends.list.Store(&list)
	return Outcome{}
}

// frontendList is the section of the state that lists frontends, sorted by key. Each change replaces the slice.
type frontendList struct{ list atomic.Pointer[[]Frontend] }

func (l *frontendList) reset() { l.list.Store(new([]Frontend)) }

func (l *frontendList) encode(w *codec.Writer) {
	list := *l.list.Load()
	w.Count(len(list))
	for _, f := range list {
		w.Bytes(f.Key[:])
		w.Int(f.Seen)
		f.encode(w)
	}
}

func (l *frontendList) decode(r *codec.Reader) {
	var list []Frontend
	for range min(r.Count(), MaxFrontends) {
		key, seen := r.Bytes(), r.Int()
		f := decodeFrontend(r)
		copy(f.Key[:], key)
		f.Seen = seen
		list = append(list, f)
	}
	l.list.Store(&list)
}
