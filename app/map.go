package app

import (
	"encoding/binary"
	"errors"
	"io"
	"maps"
	"slices"
)

// WithMap returns an application with snapshots, whose whole state is a map. apply executes each update, and must
// depend on no other state. The map must not be nil; its keys and values may contain any bytes.
//
// Each snapshot copies the map. For a large state, see [Pages] and [Database].
func WithMap(state map[string]string, apply Func) Snapshotter { return &mapApplication{apply, state} }

type mapApplication struct {
	Func
	state map[string]string
}

// Snapshot implements Snapshotter. It writes each key and value after its length, in the order of the keys. Replicas
// vote on these bytes, so the format must never change.
func (m *mapApplication) Snapshot() (Snapshot, error) {
	var b []byte
	for _, key := range slices.Sorted(maps.Keys(m.state)) {
		for _, s := range [...]string{key, m.state[key]} {
			b = append(binary.AppendUvarint(b, uint64(len(s))), s...)
		}
	}
	return Bytes(b), nil
}

// Restore implements Snapshotter.
func (m *mapApplication) Restore(from io.Reader) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	for clear(m.state); len(b) > 0; {
		var entry [2]string
		for i := range entry {
			size, n := binary.Uvarint(b)
			if n <= 0 || size > uint64(len(b)-n) {
				return errors.New("invalid snapshot: app.WithMap has not written it; run the same application on all replicas")
			}
			entry[i], b = string(b[n:][:size]), b[n:][size:]
		}
		m.state[entry[0]] = entry[1]
	}
	return nil
}
