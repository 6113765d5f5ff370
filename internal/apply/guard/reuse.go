package guard

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/primebft/prime/app"
)

// ErrReused says that the stream begins at its first record for an application that has a state.
var ErrReused = errors.New("the application still has the state from an earlier replica, follower or remote.Serve, " +
	"and would execute updates twice; create a new application for each start")

// hosts has an entry for each live object of an application that has been given a state: the number of its hosts that
// still run. An application that several hosts share at once has no state of its own.
var hosts = struct {
	sync.Mutex
	running map[weak.Pointer[byte]]int
}{running: map[weak.Pointer[byte]]int{}}

// Use is the use of an application by one host: a replica, a follower or remote.Serve.
type Use struct {
	app    app.Application
	reused bool // it has the state of an earlier host; only the goroutine that calls the application uses this

	begin sync.Once
	keys  []weak.Pointer[byte] // of the entries that count this host; under the lock of hosts
	ended bool                 // likewise
}

// NewUse finds out whether an earlier host in this process has given the application a state.
func NewUse(a app.Application) *Use {
	u := &Use{app: a}
	hosts.Lock()
	defer hosts.Unlock()
	for _, o := range objectsOf(reflect.ValueOf(a), 0) {
		running, used := hosts.running[weak.Make(o.address)]
		u.reused = u.reused || used && running == 0 && !o.isEmpty()
	}
	return u
}

// Reused reports whether the application still has the state from an earlier host.
func (u *Use) Reused() bool { return u.reused }

// Replaced says that the state from an earlier host is gone, or does not matter.
func (u *Use) Replaced() { u.reused = false }

// CheckStart returns an error if the stream cannot begin at its first record. The program may have emptied the
// application itself.
func (u *Use) CheckStart() error {
	if s, ok := u.app.(app.Snapshotter); u.reused && !(ok && writesEmptyState(s)) {
		return ErrReused
	}
	u.reused = false
	return nil
}

// Reset calls Reset, which may keep a state of the same epoch. No stream has epoch 0.
func (u *Use) Reset(t app.Transferrer, epoch uint32) {
	if u.reused {
		t.Reset(0)
	}
	u.reused = false
	t.Reset(epoch)
}

// Begin precedes every change of the application's state.
func (u *Use) Begin() {
	u.begin.Do(func() {
		hosts.Lock()
		defer hosts.Unlock()
		for _, o := range objectsOf(reflect.ValueOf(u.app), 0) {
			key := weak.Make(o.address)
			running, known := hosts.running[key]
			if !known {
				runtime.AddCleanup(o.address, removeEntry, key)
			}
			if !u.ended {
				running, u.keys = running+1, append(u.keys, key)
			}
			hosts.running[key] = running
		}
	})
}

// End says that the host has stopped. Any goroutine may call it, also repeatedly.
func (u *Use) End() {
	hosts.Lock()
	defer hosts.Unlock()
	for _, key := range u.keys {
		if hosts.running[key] > 0 {
			hosts.running[key]--
		}
	}
	u.keys, u.ended = nil, true
}

func removeEntry(key weak.Pointer[byte]) {
	hosts.Lock()
	defer hosts.Unlock()
	delete(hosts.running, key)
}

// object is memory that holds an application's state.
type object struct {
	address *byte
	value   reflect.Value // a pointer, a map or a function
}

func (o object) isEmpty() bool {
	switch o.value.Kind() {
	case reflect.Pointer:
		return o.value.Elem().IsZero()
	case reflect.Map:
		return o.value.Len() == 0
	}
	return false
}

var (
	applicationType = reflect.TypeFor[app.Application]()
	targetType      = reflect.TypeFor[Target]()
	mapType         = reflect.TypeFor[*app.Map]()
	withMapType     = reflect.TypeOf(app.WithMap(nil, nil))
)

// objectsOf returns an application's own object, and those of its app.Maps and embedded applications.
func objectsOf(v reflect.Value, depth int) (found []object) {
	switch kind := v.Kind(); {
	case !v.IsValid() || depth > 8:
	case kind == reflect.Interface:
		return objectsOf(v.Elem(), depth)
	case kind == reflect.Struct:
		// Without snapshots, a pointer in the only field may as well be a shared logger.
		handle := depth == 0 && v.NumField() == 1 && (v.Field(0).Kind() == reflect.Map || v.Type().Implements(targetType))
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.Anonymous && f.Type.Implements(applicationType) || f.Type == mapType || handle {
				found = append(found, objectsOf(v.Field(i), depth+1)...)
			}
		}
	case kind != reflect.Pointer && kind != reflect.Map && kind != reflect.Func || v.IsNil():
	case v.Type() == withMapType:
		return objectsOf(v.Elem().FieldByName("state"), depth+1)
	case kind == reflect.Map:
		return objectAt((*byte)(v.UnsafePointer()), v)
	case kind == reflect.Func && depth == 0: // its variables; a function without any is in read-only memory
		closure := reflect.New(v.Type())
		closure.Elem().Set(v)
		return objectAt(*(**byte)(closure.UnsafePointer()), v)
	case kind == reflect.Pointer && v.Type().Elem().Size() > 0:
		return append(objectsOf(v.Elem(), depth+1), objectAt((*byte)(v.UnsafePointer()), v)...)
	}
	return found
}

// objectAt returns nothing for read-only or foreign memory, where AddCleanup panics and weak.Make would crash.
func objectAt(address *byte, v reflect.Value) (found []object) {
	defer func() { _ = recover() }()
	runtime.AddCleanup(address, func(int) {}, 0).Stop()
	return []object{{address, v}}
}

// writesEmptyState reports whether a snapshot has only zeros, or an empty JSON value.
func writesEmptyState(a app.Snapshotter) bool {
	defer func() { _ = recover() }()
	taken, err := new(Guard).Snapshot(a.Snapshot)
	if err != nil {
		return false
	}
	defer taken.Release()
	var state shortBuffer
	_, err = taken.WriteTo(&state)
	return err == nil && slices.Contains([]string{"", "0", "{}", "[]", "null"}, string(bytes.Trim(state, "\x00\n")))
}

// shortBuffer is a writer that takes few bytes.
type shortBuffer []byte

// Write implements io.Writer.
func (s *shortBuffer) Write(b []byte) (int, error) {
	if len(*s)+len(b) > bufferUnit {
		return 0, io.ErrShortBuffer
	}
	*s = append(*s, b...)
	return len(b), nil
}
