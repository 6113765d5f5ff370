package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"os"

	"github.com/primebft/prime/app"
)

// hasher is an application without snapshots. The result of a record is the digest of the stream up to that record, so
// one wrong, missing or repeated record changes all later results. It prints "ORDINAL INDEX RESULT" for each record.
type hasher struct {
	chain app.Chain
	last  app.Position
}

// application is h with the optional interfaces that the flags select.
func (h *hasher) application() app.Application {
	switch {
	case !*snapshots:
		return h
	case *snapshotsSince > 0:
		return versioned{snapshotter{h}}
	}
	return snapshotter{h}
}

// Deliver implements app.Application.
func (h *hasher) Deliver(batch []app.Record) [][]byte {
	results, lines := make([][]byte, len(batch)), []byte(nil)
	for i, r := range batch {
		h.chain.Add(r)
		h.last = r.Position()
		if r.Update() {
			results[i] = bytes.Clone(h.chain.Sum[:])
		}
		lines = fmt.Appendf(lines, "%d %d %x\n", r.Ordinal, r.Index, h.chain.Sum)
	}
	_, _ = os.Stdout.Write(lines) // the test notices missing lines
	return results
}

// snapshotter is a hasher with snapshots.
type snapshotter struct{ *hasher }

// snapshot is the content of a snapshot.
type snapshot struct {
	Sum  [32]byte
	Last app.Position
}

// Snapshot implements app.Snapshotter.
func (s snapshotter) Snapshot() (app.Snapshot, error) {
	b, err := binary.Append(nil, binary.LittleEndian, snapshot{s.chain.Sum, s.last})
	return app.Bytes(b), err
}

// Restore implements app.Snapshotter. Like many applications, it trusts its replica and does not validate the bytes.
func (s snapshotter) Restore(from io.Reader) error {
	var saved snapshot
	if err := binary.Read(from, binary.LittleEndian, &saved); err != nil {
		return err
	}
	s.chain.Sum, s.last = saved.Sum, saved.Last
	return nil
}

// versioned is a hasher that declares the application version in which it gained snapshots.
type versioned struct{ snapshotter }

// SnapshotsSince implements app.LateSnapshotter.
func (versioned) SnapshotsSince() int { return *snapshotsSince }

// NewestVersion implements app.Versioned.
func (versioned) NewestVersion() int { return *snapshotsSince }

// Version implements app.Versioned. All versions return the same results.
func (versioned) Version(int, uint64) error { return nil }
