package checkpoints

import (
	"errors"
	"io"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/merkle"
	"github.com/primebft/prime/internal/state/snapshot"
)

// StateOf reads the head of a checkpoint of any cluster: the state of the core, and whether the application's follows.
func StateOf(head []byte) (s *effect.State, withState bool, err error) {
	d, _, err := parseHead(head, 0)
	if err != nil {
		return nil, false, err
	}
	return d.State, hasState(d.Content), nil
}

// errOtherBlocks says that what was to be put into a store is not the checkpoint that it was said to be.
var errOtherBlocks = errors.New("the blocks do not match the checkpoint")

// Plant puts a checkpoint into the folder of a replica that does not run, unless that has it, or a later one. from has
// its blocks, one after the other.
func Plant(cfg config.Config, m merkle.Manifest, from io.Reader) error {
	o := storeOptions(cfg)
	o.BlockSize = int(m.BlockSize)
	store, err := snapshot.Open(o)
	if err != nil {
		return err
	}
	defer store.Close()
	if len(store.List()) > 0 {
		return nil
	}
	w, err := store.Begin(m.Ordinal)
	if err != nil {
		return err
	}
	defer w.Abort()
	if err := copyBlocks(w, &m, from); err != nil {
		return err
	}
	made, err := w.Commit()
	if err == nil && made != m {
		err = errors.Join(errOtherBlocks, store.Only(0))
	}
	return err
}

func copyBlocks(w *snapshot.Writer, m *merkle.Manifest, from io.Reader) error {
	if _, err := io.CopyN(w, from, int64(m.HeadBytes)); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, from, int64(m.HeadBlocks())*int64(m.BlockSize)-int64(m.HeadBytes)); err != nil {
		return err
	}
	if err := w.EndHead(); err != nil {
		return err
	}
	_, err := io.Copy(w, from)
	return err
}
