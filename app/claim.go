package app

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/internal/sys/vfs"
)

// A database without a position may have content that exists nowhere else. Only Clear reveals the snapshot of an empty
// database, so the content is saved first, and restored if it differs. docs/spec/checkpoints.md has the rules.

// The prefixes of the positions during and after that check. They are stored data.
const (
	copyInline = "\x02copy" // followed by the compressed snapshot
	copyInFile = "\x02file" // followed by the snapshot's name
	hasContent = "\x02full" // followed by the name of the snapshot that was restored

	maxPosition = 128

	// legacyDir is where release 9 saved a copy if it had no other directory. It is only read.
	legacyDir = "/var/tmp"
)

var errNotEmpty = errors.New("it has content that Prime has not written; start with an empty database, and import " +
	"the content with updates (docs/develop/application-state.md#importing-existing-data)")

// errDiffers follows a comparison, which may take a database that Clear has yet to initialize for one with content.
var errDiffers = fmt.Errorf("%w; if it is empty, add the method Empty() (bool, error) to it", errNotEmpty)

func undecided(cause error) error {
	return fmt.Errorf("it has no position, and may have content: %w; if it is empty, add the method Empty() (bool, "+
		"error) to it; otherwise start with an empty database", cause)
}

// Claim precedes Clear, and returns an error if the database has content that Prime has not written. It reports whether
// it has cleared the database itself. dir is the place for a copy of the content; if it is empty, a database that needs
// a copy is refused. Once attached returns an error, Claim changes nothing more, as if the process had crashed. Package
// internal/apply/database calls Claim.
func (d *durable) Claim(dir string, attached func() error) (cleared bool, err error) {
	position, err := d.db.Position()
	if err != nil {
		return false, fmt.Errorf("Position: %w", err)
	}
	c := &claim{db: d.db, dir: dir, attached: attached}
	n := min(len(position), len(copyInline))
	switch kind, rest := string(position[:n]), bytes.Clone(position[n:]); kind {
	case "", hasContent:
		err = c.examine(string(rest))
	case copyInline, copyInFile:
		err = c.resume(kind, rest)
	default:
		return false, nil
	}
	if err == nil && (len(position) > 0 || c.cleared) {
		err = c.finish(noPosition())
	}
	return c.cleared, err
}

// claim is one check of a database.
type claim struct {
	db       Database
	dir      string
	attached func() error // must run between any call of db and the next change
	file     string       // of the copy; empty if that is in the position
	cleared  bool
}

// examine returns nil if the database is empty. refused names the content that an earlier check has found, if any.
func (c *claim) examine(refused string) error {
	if e, ok := c.db.(interface{ Empty() (bool, error) }); ok {
		empty, err := e.Empty()
		if err != nil {
			return fmt.Errorf("its method Empty failed: %w", err)
		} else if !empty {
			return errNotEmpty
		}
		return nil
	}
	content, err := imageOf(c.db)
	switch {
	case err != nil && !content.lacksState(err):
		return undecided(fmt.Errorf("its snapshot failed: %w", err))
	case content.size == 0:
		return nil
	case content.name() == refused:
		return errDiffers
	}
	position := append([]byte(copyInline), content.packed.Bytes()...)
	if len(position) > maxPosition {
		c.file, err = c.save(content)
		if err != nil {
			return undecided(err)
		}
		position = []byte(copyInFile + content.name())
	}
	if err := c.store(position); err != nil {
		return err
	}
	return c.compare(content)
}

// resume repeats a check that was interrupted.
func (c *claim) resume(kind string, packed []byte) (err error) {
	if kind == copyInFile {
		packed, err = c.load(string(packed))
	}
	var content *image
	if err == nil {
		content, err = unpack(packed)
	}
	if err != nil {
		return fmt.Errorf("its first start was interrupted, and the copy of its content cannot be read: %w; put that "+
			"file back, or start with an empty database", err)
	}
	// Another program may have used the database since the interruption.
	current, _ := imageOf(c.db)
	if current.partOf(content) {
		return c.compare(content)
	}
	extra, err := c.save(current)
	if err != nil {
		return undecided(err)
	}
	if err := c.compare(content); err != nil {
		return fmt.Errorf("%w; that content is from before an interrupted start, and %s has the later one", err, extra)
	}
	return nil
}

// compare clears the database, and restores the saved content unless the initial state has it.
func (c *claim) compare(content *image) error {
	if err := c.attached(); err != nil {
		return err
	}
	err := c.db.Clear()
	if err == nil {
		initial, failure := imageOf(c.db)
		c.cleared = failure == nil && content.partOf(initial)
		if c.cleared {
			return nil
		}
		if err := c.attached(); err != nil {
			return err
		}
		err = content.restore(c.db)
	}
	if err == nil {
		return errors.Join(errDiffers, c.finish([]byte(hasContent+content.name())))
	}
	if c.file == "" {
		c.file, _ = c.save(content) // the position has a copy, too
	}
	return fmt.Errorf("cannot restore the content that it had before its first start: %w; correct that and restart; "+
		"its snapshot is kept in %s", err, cmp.Or(c.file, "the position"))
}

// store sets the position.
func (c *claim) store(position []byte) error {
	if err := c.attached(); err != nil {
		return err
	}
	if _, err := c.db.Apply(nil, bytes.Clone(position)); err != nil {
		return fmt.Errorf("its method Apply failed: %w", err)
	}
	stored, err := c.db.Position()
	if err == nil && !bytes.Equal(stored, position) {
		err = errors.New("it does not return the position of the last Apply; store it in every call of Apply, even if " +
			"the batch is empty")
	}
	if err != nil {
		return fmt.Errorf("Position: %w", err)
	}
	return nil
}

// finish sets a position that needs no copy. The file stays unless the database was empty: a database may lose its last
// transactions in a power failure.
func (c *claim) finish(position []byte) error {
	err := cmp.Or(c.store(position), c.attached())
	if err == nil && c.file != "" && c.cleared {
		_ = vfs.Remove(c.file) // it has only the initial state
	} else if err == nil && c.file != "" {
		err = fmt.Errorf("the content was restored from %s, which you can remove", c.file)
	}
	return err
}

func copyPath(dir, name string) string {
	return filepath.Join(dir, "database-"+filepath.Base(name)+".gz")
}

// save writes a durable copy. It uses no temporary directory, which a service manager may erase at the next start.
func (c *claim) save(content *image) (path string, err error) {
	if c.dir == "" {
		return "", errors.New("cannot save a copy without a data directory (set follow.Config.DataDir, and do not " +
			"wrap the result of app.Durable)")
	}
	if err := c.attached(); err != nil {
		return "", err
	}
	path = copyPath(c.dir, content.name())
	err = vfs.WriteDurably(path, func(to io.Writer) error {
		_, err := to.Write(content.packed.Bytes())
		return err
	})
	if err != nil {
		return "", fmt.Errorf("cannot save a copy: %w", err)
	}
	return path, nil
}

// load reads the copy that save has written.
func (c *claim) load(name string) ([]byte, error) {
	for _, dir := range []string{c.dir, legacyDir} {
		if dir == "" {
			continue
		}
		packed, err := vfs.ReadFile(copyPath(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		c.file = copyPath(dir, name)
		if err != nil {
			return nil, err
		}
		if content, err := unpack(packed); err != nil || content.name() != name {
			return nil, fmt.Errorf("%s is damaged", c.file)
		}
		return packed, nil
	}
	return nil, fmt.Errorf("%s is missing", copyPath(cmp.Or(c.dir, legacyDir), name))
}
