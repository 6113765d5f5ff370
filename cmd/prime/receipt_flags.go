package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/receipt"
)

// receiptFlags are the flags of a command that can write a receipt.
type receiptFlags struct {
	Receipt     string `placeholder:"FILE" help:"Write a receipt to this new file. See prime verify."`
	WithPayload bool   `help:"Include the payload in the receipt."`
}

// check refuses flags that contradict each other.
func (f *receiptFlags) check() error {
	if f.WithPayload && f.Receipt == "" {
		return errors.New("--with-payload: applies to a receipt; specify its file with --receipt")
	}
	return nil
}

// checkFile returns a usage error unless the receipt's file can be created. Call it before submitting.
func (f *receiptFlags) checkFile() error {
	switch err := fsutil.WriteNew(f.Receipt, nil, 0o600|vfs.KeepOwner); {
	case errors.Is(err, fs.ErrExist):
		return usageError(fmt.Errorf("--receipt: %s already exists, so nothing was submitted; choose another name",
			f.Receipt))
	case err != nil:
		return usageError(fmt.Errorf("--receipt: %s cannot be written, and nothing was submitted: %s", f.Receipt,
			fsutil.Reason(err)))
	}
	return os.Remove(f.Receipt)
}

// write saves the receipt for a payload. r and err are the results of receipt.Get or receipt.Query, so err is only a
// warning unless r is nil.
func (f *receiptFlags) write(g *globals, r *receipt.Receipt, err error, payload []byte) error {
	if r == nil {
		return err
	}
	if err != nil {
		fmt.Fprintf(g.err, "prime: %s: %v; a verifier that trusts an earlier epoch needs prime verify --changes, "+
			"with a replica directory or a receipt from prime submit --full\n", f.Receipt, err)
	}
	if f.WithPayload {
		if err := r.Attach(payload); err != nil {
			return err
		}
	}
	if err := fsutil.WriteNew(f.Receipt, r.Encode(), 0o600|vfs.KeepOwner); err != nil {
		return err
	}
	return fsutil.SyncFolder(filepath.Dir(f.Receipt))
}
