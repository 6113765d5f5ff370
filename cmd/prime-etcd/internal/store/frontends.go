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

// Limits of the list of running frontends.
const (
	// MaxFrontends is the length of the list.
	MaxFrontends = 256
	// FrontendLifetime is how long a frontend stays in the list after its last announcement, in ordered time.
	FrontendLifetime = 30 * time.Second

	frontendURLs      = 16
	frontendTextBytes = 300 // of a name, a host or a URL
)

// ErrFrontendsFull reports that an announcement was refused, because MaxFrontends other frontends are listed.
var ErrFrontendsFull = errors.New("256 other frontends are running")

// Frontend is an entry in the list of running frontends.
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

// Withdraw is the request by which a frontend removes itself from the list. It needs store version 1.
func Withdraw() Request {
	w := codec.Writer{frontendKind}
	w.Bool(false)
	return Request(w)
}

// Frontends returns the running frontends, sorted by key. The list may include a frontend whose key has been revoked
// since its last announcement.
func (s *Store) Frontends() []Frontend {
	oldest := s.Time() - FrontendLifetime.Milliseconds()
	return slices.DeleteFunc(slices.Clone(*s.frontends.list.Load()), func(f Frontend) bool { return f.Seen < oldest })
}

// announce executes Announce and Withdraw. A frontend can change only its own entry.
func (s *Store) announce(c call, r *codec.Reader) Outcome {
	var f Frontend
	running := r.Bool()
	if running {
		f = decodeFrontend(r)
	}
	if r.End() != nil {
		return Outcome{Err: errNoRequest}
	}
	list := slices.DeleteFunc(s.Frontends(), func(old Frontend) bool { return old.Key == c.front })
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
