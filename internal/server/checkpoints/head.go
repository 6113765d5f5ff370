package checkpoints

import (
	"encoding/binary"
	"errors"
	"io"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/snapshot"
)

// headVersion is the version of the form of a checkpoint's head.
const headVersion = 1

// errHead says that bytes are not the head of a checkpoint.
var errHead = errors.New("invalid checkpoint header, or a header of another version")

// appendHead appends the engine's part of a checkpoint, which all correct replicas have alike: version (u8), what
// follows the head (u8, a delivery.Content), records delivered (u64), records of the ordinal itself (u32), digest of
// the stream, and the core's state. Numbers are little-endian. data says whether anything follows.
func appendHead(b []byte, d *delivery.Due, data bool) []byte {
	content := delivery.Nothing
	if data {
		content = max(d.Content, delivery.Unlabelled)
	}
	b = append(b, headVersion, byte(content))
	b = binary.LittleEndian.AppendUint64(b, d.Delivered)
	b = binary.LittleEndian.AppendUint32(b, d.Records)
	b = append(b, d.Digest[:]...)
	return d.State.Append(b)
}

// parseHead reads what appendHead wrote, of a group of n. Any bytes give a head or an error.
func parseHead(b []byte, n int) (d *delivery.Due, snapshot bool, err error) {
	if d, snapshot, err = parseStreamHead(b); err != nil {
		return nil, false, err
	}
	if d.State, err = effect.ParseState(b[streamHead:], n); err != nil {
		return nil, false, errors.Join(errHead, err)
	}
	if d.Records < 1 || d.Delivered < d.State.Ordinal {
		return nil, false, errHead
	}
	return d, snapshot, nil
}

// streamHead is how many bytes of a head come before the core's state.
const streamHead = delivery.StreamHead

// parseStreamHead reads these.
func parseStreamHead(b []byte) (d *delivery.Due, snapshot bool, err error) {
	if len(b) < streamHead || b[0] != headVersion || delivery.Content(b[1]) > delivery.Recent {
		return nil, false, errHead
	}
	d = &delivery.Due{Delivered: binary.LittleEndian.Uint64(b[2:]), Records: binary.LittleEndian.Uint32(b[10:])}
	copy(d.Digest[:], b[14:])
	d.Content = delivery.Content(b[1])
	return d, d.Content != delivery.Nothing, nil
}

// hasState reports whether a checkpoint of this content is enough to build the application's state from.
func hasState(c delivery.Content) bool { return c != delivery.Nothing && c != delivery.Recent }

// labelled is d as the head of this cluster's checkpoints describes it.
func labelled(d *delivery.Due, labels bool) *delivery.Due {
	head := *d
	if !labels {
		head.Content = min(d.Content, delivery.Unlabelled)
	}
	return &head
}

// ContentAt is what follows the head of a checkpoint in a store; never Unlabelled.
func ContentAt(store *snapshot.Store, ordinal uint64) (delivery.Content, error) {
	from, err := store.Get(ordinal)
	if err != nil {
		return 0, err
	}
	head, err := from.Head()
	if err != nil {
		return 0, err
	}
	d, data, err := parseHead(head, 0)
	if err != nil || !data {
		return delivery.Nothing, err
	}
	c := delivery.Checkpoint{Due: d, Open: func() (io.ReadCloser, error) { return from.Application(), nil }}
	return c.Content()
}
