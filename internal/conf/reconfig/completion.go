package reconfig

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A completion is the submission key's statement that all responding survivors have accepted a forced reconfiguration.
// It accompanies the document, but is no part of its encoding or digest, which older releases must be able to read.

const domainCompletion = "prime-completion-v1\x00"

func completionStatement(change [32]byte) []byte {
	return append([]byte(domainCompletion), change[:]...)
}

// Complete signs the completion. The change cannot be abandoned once a replica has received it.
func (k *SubmissionKey) Complete() []byte {
	return ed25519.Sign(k.private, completionStatement(k.change))
}

// WithCompletion returns a copy of d that has the completion, or d itself if the completion is not valid.
func (d *Document) WithCompletion(completion []byte) *Document {
	if len(completion) == 0 || !d.NeedsKey() || !d.signedByKey(completionStatement(d.Digest()), completion) {
		return d
	}
	completed := *d
	completed.completion = completion
	return &completed
}

// Completed reports whether d has a valid completion. That proves nothing unless the operators have signed d.
func (d *Document) Completed() bool { return d.completion != nil }

// Completion returns the completion, or nil.
func (d *Document) Completion() []byte { return d.completion }

func completionFile(epoch uint32) string { return fmt.Sprint(epoch, ".completion") }

// writeCompletion stores the completion of d, if it has one. The caller holds writing.
func (c *Chain) writeCompletion(d *Document) error {
	if !d.Completed() {
		return nil
	}
	return c.write(completionFile(d.Change.Epoch), d.completion)
}

// addCompletion adds the completion of d, if it has one, to the stored change. The caller holds writing.
func (c *Chain) addCompletion(d *Document) error {
	e := c.firstEntry(func(e *entry) bool { return e.epoch == d.Change.Epoch })
	if !d.Completed() || e.document.Completed() {
		return nil
	}
	if err := c.writeCompletion(d); err != nil {
		return err
	}
	completed := e.document.WithCompletion(d.completion) // d may lack the operators' signatures
	c.mu.Lock()
	defer c.mu.Unlock()
	e.document = completed
	return nil
}

// readCompletions loads the stored completions. A damaged one counts as missing.
func (c *Chain) readCompletions() error {
	for i := range c.begun {
		e := &c.begun[i]
		if !e.document.NeedsKey() {
			continue
		}
		completion, _, err := readDocument(filepath.Join(c.dir, completionFile(e.epoch)))
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !vfs.IsTooLarge(err) { // a damaged one is ignored
			return fmt.Errorf("cannot read a reconfiguration: %w; check the disk and the owner of the file", err)
		}
		e.document = e.document.WithCompletion(completion)
	}
	return nil
}
