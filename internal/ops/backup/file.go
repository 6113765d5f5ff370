// Package backup keeps the state of a cluster in a file: a stable checkpoint, the configuration, and the signatures of
// f+1 replicas under both. It takes backups, checks them, and lets new clusters begin with one
// (docs/adr/0051-backups.md).
//
// A file has, with numbers little-endian:
//
//	"primebak", format (u32), length of the description (u32)
//	the description, in JSON
//	SHA-256 of all that, which finds damage where nothing is signed
//	the leaf of every block (package merkle)
//	the blocks
//
// Only the leaves and the engine's part of the checkpoint are ever in memory.
package backup

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/textfile"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	magic      = "primebak"
	format     = 1
	prefixSize = len(magic) + 4 + 4
	leafSize   = len(wire.Digest{})

	// maxDescription is how many bytes a description may have: a configuration, and the result of evidence.Fetch.
	maxDescription = 64 << 20
	// maxHead is how many bytes the engine's part of a checkpoint may have.
	maxHead = 1 << 30
)

// What can be wrong with a file.
var (
	// ErrOther is a file that is no backup, or one of a later version.
	ErrOther = errors.New("not a backup that this version can read")
	// ErrDamaged is a backup that is not as it was written.
	ErrDamaged = errors.New("the backup is damaged")
	// ErrUnproven is a backup for which too few replicas vouch.
	ErrUnproven = errors.New("the backup lacks valid signatures")
	// ErrNoSnapshots is a cluster whose checkpoints lack the state of its application.
	ErrNoSnapshots = errors.New("the application writes no snapshots, so its state is not in the cluster's " +
		"checkpoints: add them with app.LateSnapshotter; an application that transfers its own state must also make its " +
		"own backups")
)

// description is what a file says of its checkpoint.
type description struct {
	Cluster    string        `json:"cluster"`  // cluster.toml, from succession.Evidence.Annotate
	Manifest   []byte        `json:"manifest"` // merkle.Manifest
	Form       reconfig.Form `json:"form"`
	Signatures []signature   `json:"signatures"`
	// Changes have led to Cluster, the oldest first. A replica keeps at most 16,384.
	Changes []json.RawMessage `json:"changes,omitempty" max:"65536"`
}

// signature is that of a replica under a reconfig.Attestation.
type signature struct {
	Replica   int    `json:"replica"`
	Signature []byte `json:"signature"`
}

// File is a backup that f+1 replicas of the configuration in it have signed. Whether that is the cluster which it
// claims to be, Trust says; whether all blocks are there, Check.
type File struct {
	Cluster  config.Cluster // of the epoch in which it was taken
	Manifest merkle.Manifest
	Signers  []int     // replicas
	Time     time.Time // ordered time of its last ordinal

	file    vfs.File
	form    reconfig.Form
	text    string // of Cluster
	changes []json.RawMessage
	state   *effect.State
	leaves  []byte
	start   int64 // where the blocks begin
}

// write writes a backup.
func write(ctx context.Context, to io.Writer, d *description, c *snapshot.Checkpoint) error {
	m := c.Manifest()
	d.Manifest = m.Append(nil)
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(to) // it remembers what fails
	_, _ = w.Write(frame(text))
	for i := range merkle.Chunks(m.Count()) {
		leaves, _ := c.Chunk(i)
		for k := range leaves {
			_, _ = w.Write(leaves[k][:])
		}
	}
	var block []byte
	for i := range m.Count() {
		if block, err = c.AppendBlock(block[:0], i); err != nil {
			return err
		}
		if _, err = w.Write(block); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	return w.Flush()
}

// frame is what a file has before its leaves.
func frame(text []byte) []byte {
	b := binary.LittleEndian.AppendUint32([]byte(magic), format)
	b = append(binary.LittleEndian.AppendUint32(b, uint32(len(text))), text...)
	sum := sha256.Sum256(b)
	return append(b, sum[:]...)
}

// Open reads a backup, from anybody, and checks all but the application's blocks.
func Open(path string) (*File, error) {
	file, err := vfs.Open(path)
	if err != nil {
		return nil, err
	}
	f := &File{file: file}
	if err := f.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), file.Close())
	}
	return f, nil
}

// Close ends the use of the file.
func (f *File) Close() error { return f.file.Close() }

// Size is how many bytes the file has.
func (f *File) Size() int64 { return f.start + int64(f.Manifest.TotalBytes) }

func (f *File) read() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%w: pass the file that prime backup wrote", ErrOther)
	}
	d, end, err := readDescription(f.file, info.Size())
	if err != nil {
		return err
	}
	if f.Cluster, err = config.ParseCluster("its "+config.ClusterFile, []byte(d.Cluster)); err != nil {
		return fmt.Errorf("%w: %s", ErrOther, err.Error()) // it is no fault of the reader's configuration
	}
	if f.Manifest, err = merkle.Decode(d.Manifest); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	f.text, f.form, f.changes, f.start = d.Cluster, d.Form, d.Changes, end+int64(f.Manifest.Count()*leafSize)
	if info.Size() != f.Size() {
		return fmt.Errorf("%w: it has %d bytes, and should have %d", ErrDamaged, info.Size(), f.Size())
	}
	if err := f.verify(d.Signatures); err != nil {
		return err
	}
	if err := f.readLeaves(end); err != nil {
		return err
	}
	return f.readHead()
}

// readChecksummed returns the prefix, the description and their checksum. It verifies them with this binary's format
// number in place of the stored one, which distinguishes a damaged number from a later format.
func readChecksummed(r io.ReaderAt, prefix []byte, size int64) ([]byte, error) {
	length := int64(binary.LittleEndian.Uint32(prefix[len(magic)+4:]))
	end := int64(prefixSize) + length + sha256.Size
	if length > maxDescription {
		return nil, fmt.Errorf("%w: its description has %d bytes, of %d in all", ErrDamaged, length, size)
	}
	if end > size {
		return nil, fmt.Errorf("%w: it is truncated to %d bytes, and its header alone needs %d", ErrDamaged, size, end)
	}
	b := make([]byte, end)
	if _, err := r.ReadAt(b, 0); err != nil {
		return nil, err
	}
	binary.LittleEndian.PutUint32(b[len(magic):], format)
	if sha256.Sum256(b[:end-sha256.Size]) != [sha256.Size]byte(b[end-sha256.Size:]) {
		return nil, fmt.Errorf("%w: checksum mismatch in its description", ErrDamaged)
	}
	return b, nil
}

// readDescription reads the beginning of a file of a size, and says where that ends.
func readDescription(r io.ReaderAt, size int64) (d description, end int64, err error) {
	prefix := make([]byte, min(size, int64(prefixSize)))
	if _, err := r.ReadAt(prefix, 0); err != nil {
		return d, 0, err
	}
	if len(prefix) < prefixSize || string(prefix[:len(magic)]) != magic {
		return d, 0, fmt.Errorf("%w: pass the file that prime backup wrote", ErrOther)
	}
	b, err := readChecksummed(r, prefix, size)
	if is := binary.LittleEndian.Uint32(prefix[len(magic):]); is != format {
		if err == nil {
			return d, 0, fmt.Errorf("%w: its format number is %d, but was written as %d", ErrDamaged, is, format)
		}
		return d, 0, fmt.Errorf("%w: it has format %d, but this binary supports format %d: use a newer version of Prime",
			ErrOther, is, format)
	}
	if err != nil {
		return d, 0, err
	}
	end = int64(len(b))
	if err := textfile.JSON(b[prefixSize:end-sha256.Size], &d); err != nil {
		return d, 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	for i, text := range d.Changes { // Trust parses them only if it needs them
		if err := reconfig.CheckFormat(text); err != nil { // not wrapped: it is no fault of the reader's configuration
			return d, 0, fmt.Errorf("%w: changes[%d]: %s", ErrDamaged, i+1, err.Error())
		}
	}
	return d, end, nil
}

func (f *File) readLeaves(at int64) error {
	f.leaves = make([]byte, f.start-at)
	if _, err := f.file.ReadAt(f.leaves, at); err != nil {
		return err
	}
	leaves := make([]wire.Digest, f.Manifest.Count())
	for i := range leaves {
		leaves[i] = wire.Digest(f.leaves[i*leafSize:])
	}
	if merkle.Root(leaves) != f.Manifest.Root {
		return fmt.Errorf("%w: its block hashes do not match the signed ones", ErrDamaged)
	}
	return nil
}

func (f *File) readHead() error {
	m := &f.Manifest
	if m.HeadBytes > maxHead {
		return fmt.Errorf("%w: its protocol state has %d bytes", ErrOther, m.HeadBytes)
	}
	head := make([]byte, m.HeadBytes)
	if _, err := io.ReadFull(f.blocks(context.Background()), head); err != nil {
		return err
	}
	state, snapshot, err := checkpoints.StateOf(head)
	switch {
	case err != nil:
		return fmt.Errorf("%w: %w", ErrOther, err)
	case state.Ordinal != m.Ordinal:
		return fmt.Errorf("%w: it has the state of ordinal %d, and not of %d", ErrDamaged, state.Ordinal, m.Ordinal)
	case !snapshot:
		return ErrNoSnapshots
	}
	f.state, f.Time = state, time.Unix(0, state.Time).UTC()
	return nil
}

// Check reads every block, and names the first that is not the one that was signed.
func (f *File) Check(ctx context.Context) error {
	if _, err := io.Copy(io.Discard, f.blocks(ctx)); err != nil {
		return fmt.Errorf("%s: %w", f.file.Name(), err)
	}
	return nil
}

// blocks is a stream of all blocks, each checked before any of it is given.
func (f *File) blocks(ctx context.Context) io.Reader {
	return &stream{ctx: ctx, f: f, block: make([]byte, f.Manifest.BlockSize)}
}

type stream struct {
	ctx   context.Context
	f     *File
	next  int
	block []byte // memory for a block
	left  []byte // what of it has not been read
}

// Read implements io.Reader.
func (s *stream) Read(p []byte) (int, error) {
	if m := &s.f.Manifest; len(s.left) == 0 {
		if s.next == m.Count() {
			return 0, io.EOF
		}
		if s.ctx.Err() != nil {
			return 0, context.Cause(s.ctx)
		}
		offset, size := m.Extent(s.next)
		if _, err := s.f.file.ReadAt(s.block[:size], s.f.start+offset); errors.Is(err, io.EOF) {
			return 0, fmt.Errorf("%w: it ends in block %d", ErrDamaged, s.next+1)
		} else if err != nil {
			return 0, err
		}
		if merkle.Leaf(s.block[:size]) != wire.Digest(s.f.leaves[s.next*leafSize:]) {
			return 0, fmt.Errorf("%w: block %d of %d does not match its signed hash", ErrDamaged, s.next+1, m.Count())
		}
		s.left = s.block[:size]
		s.next++
	}
	n := copy(p, s.left)
	s.left = s.left[n:]
	return n, nil
}
