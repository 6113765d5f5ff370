package reconfig

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

const (
	chainFolder    = "epochs"    // in a replica's folder
	proposedPrefix = "proposed-" // of the names of changes that have not begun an epoch
	// maxProposed is how many changes of operators may have a replica's vote at a time.
	maxProposed = 8
	// maxRenewals is how many renewals of one replica are kept at once that have not begun an epoch. Who loses the new
	// key, too, needs another one.
	maxRenewals = 3
	// moreRenewals is how long a replica waits for each one after these, and mostRenewals how many there are at most.
	// While a replica was compromised, an intruder may have had votes for keys that it never used. Once cleaned, the
	// replica needs one more, although no other epoch has begun.
	moreRenewals = 10 * time.Minute
	mostRenewals = 256
)

// historyRemedy is the remedy for a damaged file of the chain, which a replica trusts.
const historyRemedy = "use a copy that is identical on f+1 other replicas, or recover as after a lost disk"

// TooManyPending is part of the error with which a replica of any release refuses to vote for one more change.
const TooManyPending = "changes have votes and are still pending"

// Chain is the changes that a replica knows, in its folder. It may be used by several goroutines.
//
// A change holds writing throughout, and mu only while it updates the fields. So lookups never wait for the disk.
type Chain struct {
	dir      string
	writing  chan struct{} // a lock; virtual time passes while a goroutine waits for it
	mu       sync.Mutex
	begun    []entry    // by epoch, without gaps
	gone     gone       // what is known of those before
	proposed []proposal // the oldest first
	there    bool       // the folder is, durably
	joined   bool       // the directory has config.JoinedFile
	room     int        // keptBytes, but in tests

	bridge      []*Document     // see Bridge
	skip        *skip           // see Skip
	unconfirmed map[uint32]bool // the epochs of begun whose documents are not served
}

type proposal struct {
	number int // in the file's name
	d      *Document
	digest [32]byte
	since  time.Time // when it was kept
}

func (p proposal) file() string { return proposedPrefix + strconv.Itoa(p.number) + ".json" }

// OpenChain reads the changes in dir, a replica's folder. There may be none.
func OpenChain(dir string) (*Chain, error) {
	c := &Chain{dir: filepath.Join(dir, chainFolder), room: keptBytes, unconfirmed: map[uint32]bool{},
		writing: make(chan struct{}, 1)}
	entries, err := c.list()
	if err != nil {
		return nil, fmt.Errorf("cannot read the cluster's reconfiguration history: %w", err)
	}
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), ".json")
		digits, isProposed := strings.CutPrefix(name, proposedPrefix)
		number, err := strconv.Atoi(digits)
		if !ok || err != nil {
			continue // not ours
		}
		if !isProposed && int64(number) < int64(c.gone.Before) {
			_ = vfs.Remove(filepath.Join(c.dir, e.Name())) // a loss of power has brought it back
			continue
		}
		path := filepath.Join(c.dir, e.Name())
		text, written, err := readDocument(path)
		if isProposed && (errors.Is(err, fs.ErrNotExist) || vfs.IsTooLarge(err)) {
			continue // a running replica has just dropped it, or it is damaged
		}
		if vfs.IsTooLarge(err) {
			return nil, fmt.Errorf("%w; %s", err, historyRemedy)
		} else if err != nil {
			return nil, fmt.Errorf("cannot read a reconfiguration: %w; check the disk and the owner of the file", err)
		}
		switch d, err := parseStored(text); {
		case isProposed && err == nil:
			// The monotonic clock counts from here on, and a file from the future counts as new.
			since := time.Now().Add(-max(0, time.Since(written)))
			c.proposed = append(c.proposed, proposal{number, d, d.Digest(), since})
		case isProposed: // others have it, or it was for a newer program, and may never be decided
		case err != nil:
			return nil, fmt.Errorf("%s: %w (or %s)", path, err, historyRemedy)
		default:
			c.begun = append(c.begun, newEntry(d, text))
		}
	}
	slices.SortFunc(c.proposed, func(a, b proposal) int { return a.number - b.number })
	slices.SortFunc(c.begun, func(a, b entry) int { return cmp.Compare(a.epoch, b.epoch) })
	c.readMarkers(entries)
	if err := c.readCompletions(); err != nil {
		return nil, err
	}
	for i, e := range c.begun[min(1, len(c.begun)):] {
		if err := follows(c.begun[i].document, e.document); err != nil {
			path := filepath.Join(c.dir, begunFile(c.begun[i].epoch))
			return nil, fmt.Errorf("%s and %s: %w", path, begunFile(e.epoch), err)
		}
	}
	return c, nil
}

// SetChainAside renames the directory with the changes in dir, a replica's directory, and returns an empty chain.
func SetChainAside(dir string) (*Chain, error) {
	path := filepath.Join(dir, chainFolder)
	aside := path + ".before-reset"
	if err := errors.Join(vfs.RemoveAll(aside), vfs.Rename(path, aside), fsutil.SyncFolder(dir)); err != nil {
		return nil, fmt.Errorf("cannot set aside the changes from before reset was enabled: %w; the data directory must "+
			"be writable", err)
	}
	return OpenChain(dir)
}

// list reads what is known apart from the documents, and returns the files of the chain. They are durable then: a
// process may have been killed between a rename and its sync, and a replica must not sign in an epoch that a power loss
// could remove from the chain.
func (c *Chain) list() (entries []fs.DirEntry, err error) {
	if c.joined, err = vfs.Exists(filepath.Join(filepath.Dir(c.dir), config.JoinedFile)); err != nil {
		return nil, err
	}
	if entries, err = vfs.ReadDir(c.dir); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	// Tools also read chains on read-only media, which cannot sync. The parent was synced before the first document.
	if err := fsutil.SyncFolder(c.dir); err != nil && !cannotSync(err) {
		return nil, err
	}
	return entries, c.readGone()
}

func cannotSync(err error) bool {
	return errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL) || runtime.GOOS == "windows"
}

// readDocument returns the text of a stored change, and when it was written.
func readDocument(path string) (text []byte, written time.Time, err error) {
	f, err := vfs.Open(path)
	if err != nil {
		return nil, written, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, written, err
	}
	text, err = vfs.ReadAll(f, MaxDocument)
	return text, info.ModTime(), err
}

// follows demands that a change was made for the epoch that another began.
func follows(before, d *Document) error {
	if d.Change.Epoch != before.Change.Epoch+1 || d.Change.Before != before.Change.Next.Digest() {
		return fault("epoch", "for each missing file of the directory "+chainFolder+", "+historyRemedy,
			"the change that begins epoch %d does not follow the one that began epoch %d", d.Change.Epoch, before.Change.Epoch)
	}
	return nil
}

func (c *Chain) lockWrites() (unlock func()) {
	c.writing <- struct{}{}
	return func() { <-c.writing }
}

// Propose keeps a change that the replica is about to vote for, until it cannot be decided any more: its epoch is over,
// or it has expired. ordered is the newest ordered time that is known, Unix nanoseconds. The change is durable when
// Propose returns. If there are too many, it is refused: any of the others can still be decided.
func (c *Chain) Propose(d *Document, ordered int64) error {
	defer c.lockWrites()()
	if c.find(d.Digest()) != nil {
		return nil
	}
	if err := c.full(d, ordered); err != nil {
		return err
	}
	return c.keep(d)
}

// Room says why Propose would refuse a change.
func (c *Chain) Room(d *Document, ordered int64) error {
	defer c.lockWrites()()
	if c.find(d.Digest()) != nil {
		return nil
	}
	return c.full(d, ordered)
}

// HasExpired reports whether a stored change of operators is past its deadline at a time. It removes nothing.
func (c *Chain) HasExpired(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, count := c.ofOperators()
	return count > 0 && now.After(first)
}

func (c *Chain) full(d *Document, ordered int64) error {
	c.expire(ordered)
	if d.Change.Renewal != nil {
		count, last := c.renewals(d)
		if count >= mostRenewals || count >= maxRenewals && time.Since(last) < moreRenewals {
			return fault("renewal", fmt.Sprintf("wait for %s, or until the next epoch has begun", moreRenewals),
				"r%d has had votes for %d keys in this epoch", d.Change.Renewal.Replica, count)
		}
	}
	if first, count := c.ofOperators(); d.Change.Renewal == nil && count >= maxProposed {
		return fault("votes", fmt.Sprintf("complete one of them with prime change submit, or wait until the cluster has "+
			"ordered an update after %s UTC, when the first of them expires",
			first.UTC().Format(time.DateTime)), "%d %s", count, TooManyPending)
	}
	return nil
}

// Keep keeps a change that the cluster has decided. There is one in each epoch.
func (c *Chain) Keep(d *Document) error {
	defer c.lockWrites()()
	if c.find(d.Digest()) != nil {
		return nil
	}
	return c.keep(d)
}

func (c *Chain) keep(d *Document) error {
	p := proposal{1, d, d.Digest(), time.Now()}
	if last := len(c.proposed) - 1; last >= 0 {
		p.number = c.proposed[last].number + 1
	}
	if err := c.write(p.file(), d.Encode()); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposed = append(c.proposed, p)
	return nil
}

// renewals is how many other renewals of the same replica are kept for the same epoch, and since when the last one is.
func (c *Chain) renewals(d *Document) (count int, last time.Time) {
	for _, p := range c.proposed {
		other := p.d.Change.Renewal
		if other != nil && other.Replica == d.Change.Renewal.Replica && p.d.Change.Epoch == d.Change.Epoch {
			count, last = count+1, p.since
		}
	}
	return count, last
}

// ofOperators is how many changes of operators are kept that have begun no epoch, and when the first of them expires.
func (c *Chain) ofOperators() (first time.Time, count int) {
	for _, p := range c.proposed {
		if until := p.d.Change.Until; p.d.Change.Renewal == nil {
			if count++; count == 1 || until.Before(first) {
				first = until
			}
		}
	}
	return first, count
}

// expire drops changes that cannot be decided any more: ordered time never falls. Key rotations stay until their
// epoch ends, because they are counted, and the requesting replica chooses their deadline.
func (c *Chain) expire(ordered int64) {
	c.dropAll(func(d *Document) bool { return d.Change.Renewal == nil && d.Change.Until.UnixNano() < ordered })
}

// dropAll drops the proposals that nobody needs.
func (c *Chain) dropAll(useless func(*Document) bool) {
	kept := slices.DeleteFunc(slices.Clone(c.proposed), func(p proposal) bool {
		if !useless(p.d) {
			return false
		}
		_ = vfs.Remove(filepath.Join(c.dir, p.file())) // one that stays on the disk does no harm
		return true
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	c.proposed = kept
}

// Find is the change with this digest, proposed or begun; nil if it is not here.
func (c *Chain) Find(digest [32]byte) *Document {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.find(digest)
}

func (c *Chain) find(digest [32]byte) *Document {
	for _, p := range c.proposed {
		if p.digest == digest {
			return p.d
		}
	}
	if e := c.firstEntry(func(e *entry) bool { return e.digest == digest }); e != nil {
		return e.document
	}
	return nil
}

// Begin notes that the epoch of a confirmed change has begun. It is durable when Begin returns. Epochs begin in order.
// A repeated call can add the completion of a forced reconfiguration.
func (c *Chain) Begin(d *Document) error {
	defer c.lockWrites()()
	if begun, err := c.has(d); err != nil {
		return err
	} else if begun {
		return c.addCompletion(d)
	}
	if err := c.add(d); err != nil {
		return err
	}
	c.dropAll(func(other *Document) bool { return other.Change.Epoch <= d.Change.Epoch })
	c.shorten()
	return nil
}

// Begun reports whether the epoch of a change has begun by it. It is an error if that has begun by another one.
func (c *Chain) Begun(d *Document) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.has(d)
}

func (c *Chain) has(d *Document) (bool, error) {
	for _, b := range c.begun {
		if b.epoch != d.Change.Epoch {
			continue
		}
		if b.digest != d.Digest() {
			return false, exclude(b.digest, d)
		}
		return true, nil
	}
	return false, nil
}

// After is the changes that began later epochs and are not archived, ascending. Use Served for answers to others.
func (c *Chain) After(epoch uint32) []*Document {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.after(epoch)
}

func (c *Chain) after(epoch uint32) (later []*Document) {
	for i := range c.begun {
		if e := &c.begun[i]; e.epoch > epoch && e.document != nil {
			later = append(later, e.document)
		}
	}
	return later
}

// write puts a file into the folder, whole or not at all, and returns when it would survive a loss of power.
func (c *Chain) write(name string, text []byte) error {
	var err error
	if !c.there {
		err = errors.Join(vfs.MkdirAll(c.dir, 0o755), fsutil.SyncFolder(filepath.Dir(c.dir)))
		c.there = err == nil
	}
	if err == nil {
		err = fsutil.Replace(filepath.Join(c.dir, name), text)
	}
	if err != nil {
		return fmt.Errorf("cannot store the reconfiguration: %w; the data directory must be writable and have free space",
			err)
	}
	return nil
}
