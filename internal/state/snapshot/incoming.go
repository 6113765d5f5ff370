package snapshot

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/merkle"
)

// partial is a checkpoint that is being fetched, or was. It holds a reference for each leaf, also before the block has
// arrived.
type partial struct {
	list
	path   string
	active bool // an Incoming has it
}

// discard removes a transfer. The caller holds mu, or is the only user of the store.
func (s *Store) discard(p *partial) error {
	s.partial = slices.DeleteFunc(s.partial, func(other *partial) bool { return other == p })
	s.blocks.release(p.leaves)
	return s.remove(p.path)
}

// bits is a set of blocks.
type bits []uint64

func newBits(n int) bits      { return make(bits, (n+63)/64) }
func (b bits) has(i int) bool { return b[i/64]&(1<<(i%64)) != 0 }
func (b bits) set(i int)      { b[i/64] |= 1 << (i % 64) }

// Incoming is a checkpoint that comes from other replicas, block by block. It is for one goroutine.
type Incoming struct {
	store   *Store
	partial *partial
	batch   batch
	got     bits
	left    int // blocks that are missing

	whole  map[wire.Digest]place // the blocks of checkpoints in format 1, until Recover is done
	cursor int                   // Recover has looked for the blocks before it
	copied int
	ended  bool
}

// place is a block of a checkpoint.
type place struct {
	checkpoint *Checkpoint
	block      int
}

// Resume goes on with a checkpoint that was being fetched before; nil if there is none with this digest.
func (s *Store) Resume(digest wire.Digest) (*Incoming, error) {
	s.mu.Lock()
	n, err := s.resume(digest)
	s.mu.Unlock()
	if n == nil {
		return nil, err
	}
	if err := n.checkRoom(); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// resume activates the transfer with a digest, if there is one. The caller holds mu.
func (s *Store) resume(digest wire.Digest) (*Incoming, error) {
	i := slices.IndexFunc(s.partial, func(p *partial) bool { return p.manifest.Digest() == digest })
	switch {
	case i < 0:
		return nil, nil
	case s.partial[i].active:
		return nil, ErrBusy
	}
	p := s.partial[i]
	p.active, p.owner = true, s.o.Owner
	n := &Incoming{store: s, partial: p, batch: batch{store: s}, got: newBits(len(p.leaves)), left: len(p.leaves),
		whole: map[wire.Digest]place{}}
	for _, c := range s.kept {
		for i := 0; i < len(c.leaves) && c.format == wholeFormat; i++ {
			n.whole[c.leaves[i]] = place{c, i}
		}
	}
	return n, nil
}

// Incoming begins to fetch a checkpoint, or goes on with it. The leaves must be those that the manifest's root proves.
// ErrFull, or an error of the disk.
func (s *Store) Incoming(m merkle.Manifest, leaves []wire.Digest) (*Incoming, error) {
	n, err := s.begin(m, leaves)
	if err != nil {
		return nil, err
	}
	if err = n.checkRoom(); err == nil {
		err = s.withRoom(func() error { return writeFile(s.disk, n.partial.path, n.partial.write) })
	}
	if err != nil {
		n.Close()
		return nil, fmt.Errorf("snapshot: %s: %w", n.partial.path, err)
	}
	return n, nil
}

// begin activates a transfer, which it adds in the place of the oldest unless it exists.
func (s *Store) begin(m merkle.Manifest, leaves []wire.Digest) (*Incoming, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n, err := s.resume(m.Digest()); n != nil || err != nil {
		return n, err
	}
	p := &partial{list: list{format: Format, manifest: m, leaves: leaves}, path: filepath.Join(s.o.Dir, partialName(&m))}
	for i, leaf := range leaves {
		if _, size := m.Extent(i); s.blocks.hold(leaf).refs == 0 {
			p.fresh += uint64(size)
		}
	}
	s.partial = append(s.partial, p)
	for len(s.partial) > maxPartial && !s.partial[0].active {
		if err := s.discard(s.partial[0]); err != nil {
			return nil, err
		}
	}
	return s.resume(m.Digest())
}

// checkRoom returns ErrFull if the missing blocks do not fit, so that none is fetched in vain. Allocating their space
// is slow, so it is tried only if the disk's report of its free space is missing or has been wrong, as under a quota.
func (n *Incoming) checkRoom() error {
	s, p := n.store, n.partial
	var bytes int64
	counted := map[wire.Digest]bool{}
	for i, leaf := range p.leaves {
		if _, size := p.manifest.Extent(i); !counted[leaf] && s.blocks.state(leaf) == absent {
			bytes, counted[leaf] = bytes+int64(size), true
		}
	}
	return s.withRoom(func() error {
		if _, known := s.free(); !known || s.overrun.Load() {
			if err := s.TryRoom(bytes); err != nil {
				return err
			}
		}
		s.overrun.Store(false)
		return s.checkReserve(bytes, 0)
	})
}

// Manifest says what is fetched.
func (n *Incoming) Manifest() merkle.Manifest { return n.partial.manifest }

// Has reports whether block i, 0..Count()-1, is there.
func (n *Incoming) Has(i int) bool { return n.got.has(i) }

// Left is how many blocks are missing.
func (n *Incoming) Left() int { return n.left }

// Copied is how many blocks were found in files of this replica.
func (n *Incoming) Copied() int { return n.copied }

// Recover looks for at most limit blocks in the files of this replica, and reports whether all have been looked for.
// It verifies each block that it finds, so a transfer never inherits damage. ErrFull, or an error of the disk.
func (n *Incoming) Recover(limit int) (done bool, err error) {
	p := n.partial
	for ; n.cursor < len(p.leaves) && limit > 0; n.cursor++ {
		i, leaf := n.cursor, p.leaves[n.cursor]
		at, inWhole := n.whole[leaf]
		if n.got.has(i) || !inWhole && n.store.blocks.state(leaf) == absent {
			continue
		}
		limit--
		_, size := p.manifest.Extent(i)
		if n.batch.has(leaf, size) {
			n.note(i)
		} else if inWhole {
			err = n.copyFrom(at, i, size)
		}
		if err != nil {
			return false, err
		}
		if n.got.has(i) {
			n.copied++
		}
	}
	if n.cursor < len(p.leaves) {
		return false, nil
	}
	n.whole = nil
	return true, nil
}

// copyFrom takes block i from a checkpoint of format 1, if it can be read. Otherwise it is fetched.
func (n *Incoming) copyFrom(at place, i, size int) (err error) {
	block := make([]byte, size)
	if at.checkpoint.read(block, at.block) == nil {
		_, err = n.Put(i, block)
	}
	return err
}

// Put takes a block and reports whether it is right. One that is there already is not looked at: true. ErrFull, or an
// error of the disk; the transfer must then be closed.
func (n *Incoming) Put(i int, block []byte) (right bool, err error) {
	p := n.partial
	if n.got.has(i) {
		return true, nil
	}
	_, size := p.manifest.Extent(i)
	if len(block) != size || merkle.Leaf(block) != p.leaves[i] {
		return false, nil
	}
	if err := n.batch.put(p.leaves[i], block); err != nil {
		return true, fmt.Errorf("snapshot: %s: %w", p.path, err)
	}
	n.note(i)
	return true, nil
}

// Supply is Put, but also compares a block that is there already.
func (n *Incoming) Supply(i int, block []byte) (right bool, err error) {
	if n.got.has(i) {
		return merkle.Leaf(block) == n.partial.leaves[i], nil
	}
	return n.Put(i, block)
}

// Block reads a block that is there, and verifies it.
func (n *Incoming) Block(i int) ([]byte, error) {
	_, size := n.partial.manifest.Extent(i)
	leaf, b := n.partial.leaves[i], make([]byte, size)
	u := n.batch.find(leaf)
	if u == nil {
		return b, n.store.blocks.verify(b, leaf)
	}
	_, err := u.file.ReadAt(b, 0)
	if err == nil && merkle.Leaf(b) != leaf {
		err = ErrDamaged
	}
	return b, err
}

func (n *Incoming) note(i int) {
	n.got.set(i)
	n.left--
}

// Finish makes the checkpoint durable once all blocks are there, and takes it up. If that fails the transfer has
// ended, and Resume goes on with it.
func (n *Incoming) Finish() (*Checkpoint, error) {
	p, s := n.partial, n.store
	if n.ended {
		return nil, errors.New("snapshot: the transfer has ended")
	}
	if n.left > 0 {
		return nil, fmt.Errorf("snapshot: %d blocks are missing", n.left)
	}
	var c *Checkpoint
	err := n.batch.prepare(p.path, &p.list) // again, because an earlier sync of that file may have failed
	if err == nil {
		c, err = s.install(p.path, &p.list)
	}
	if err != nil {
		n.Close()
		return nil, explain(fmt.Errorf("snapshot: %s: %w", p.path, err))
	}
	n.ended = true
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partial = slices.DeleteFunc(s.partial, func(other *partial) bool { return other == p })
	return c, nil
}

// Close ends the transfer. What has been fetched stays for another, unless it has filled the disk.
func (n *Incoming) Close() {
	if n.ended {
		return
	}
	n.ended = true
	s, full := n.store, errors.Is(n.batch.flush(), ErrFull)
	s.mu.Lock()
	n.partial.active = false
	s.mu.Unlock()
	if full {
		s.overrun.Store(true)
		s.reclaim()
	}
}
