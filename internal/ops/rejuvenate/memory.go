package rejuvenate

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Folder is where a schedule keeps what it knows, beside the operator's cluster.toml.
const Folder = "rejuvenation"

// memoryFile, in it, is Memory.
const memoryFile = "schedule.json"

// Memory is what a schedule knows when it is started again.
type Memory struct {
	Cluster string               `json:"cluster"`         // its id
	Last    time.Time            `json:"last,omitzero"`   // when the last regular turn became due
	Cycle   time.Time            `json:"cycle,omitzero"`  // when the cycle began that cleans each once
	Cleaned map[string]time.Time `json:"cleaned"`         // when replicas came back, by their permanent keys
	Under   *Cleaning            `json:"under,omitempty"` // the one that has begun and is not over
	// Added is when the scheduler first saw each replica. It is zero for the members at the first turn.
	Added map[string]time.Time `json:"added,omitempty"`
	// Incomplete lists the turns whose replicas are back, while others may have missed their epochs; oldest first.
	Incomplete []Turn `json:"incomplete,omitempty"`

	folder *dirlock.Folder // nil: nothing can be kept
}

// Cleaning is that of one replica.
type Cleaning struct {
	Replica   string    `json:"replica"` // for people
	Permanent string    `json:"permanent"`
	Session   string    `json:"session"` // the key that it had before
	Since     time.Time `json:"since"`
	Ended     bool      `json:"ended,omitempty"` // the command has, and the replica is on its way back
}

// Read is what the schedule of a cluster knows, for people who want to look.
func Read(dir string, c config.Cluster) (*Memory, error) {
	path := filepath.Join(dir, Folder, memoryFile)
	m := &Memory{Cluster: hex.EncodeToString(c.ID[:]), Cleaned: map[string]time.Time{}}
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	was := *m
	if err == nil {
		err = json.Unmarshal(text, &was)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s, which records when replicas were rejuvenated: %w; remove it, and all "+
			"replicas will count as never rejuvenated", path, err)
	}
	if was.Cluster != m.Cluster {
		return nil, fmt.Errorf("%s is of another cluster, %.80q: remove it, or correct --dir", path,
			was.Cluster)
	}
	if was.Cleaned == nil {
		was.Cleaned = m.Cleaned
	}
	return &was, nil
}

// Open is Read for the one schedule that may run. Close ends that.
func Open(dir string, c config.Cluster) (*Memory, error) {
	folder := filepath.Join(dir, Folder)
	if err := fsutil.MakeDirs(folder, 0o700); err != nil {
		return nil, fmt.Errorf("cannot save the schedule's state: %w", err)
	}
	lock, err := dirlock.Lock(folder)
	if errors.Is(err, dirlock.ErrInUse) {
		return nil, fmt.Errorf("another schedule runs for this cluster: %w", err)
	}
	if err != nil {
		return nil, err
	}
	m, err := Read(dir, c)
	if err != nil {
		return nil, errors.Join(err, lock.Release())
	}
	m.folder = lock
	return m, nil
}

// Close lets another schedule run.
func (m *Memory) Close() error { return m.folder.Release() }

// Write keeps a file in the schedule's folder, whole or not at all. What was only read keeps nothing.
func (m *Memory) Write(name string, text []byte) error {
	if m.folder == nil {
		return nil
	}
	return m.folder.Write(name, text)
}

func (m *Memory) save() error {
	text, err := json.MarshalIndent(m, "", "  ")
	if err == nil {
		err = m.Write(memoryFile, append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("cannot save the schedule's state: %w", err)
	}
	return nil
}

// When is when a replica was cleaned last, as far as this is known; zero: never.
func (m *Memory) When(r Replica) time.Time { return m.Cleaned[r.permanent()] }

// waitsSince orders the regular turns. A new member queues behind the others, so a replacement postpones no turn.
func (m *Memory) waitsSince(r Replica) time.Time {
	if cleaned := m.When(r); !cleaned.IsZero() {
		return cleaned
	}
	return m.Added[r.permanent()]
}

// Track records the replicas that have joined the cluster, and forgets those that have left.
func (m *Memory) Track(c Cluster, now time.Time) {
	added := map[string]time.Time{}
	for _, r := range c.Replicas {
		at, known := m.Added[r.permanent()]
		if !known && len(m.Added) > 0 || at.After(now) {
			at = now
		}
		added[r.permanent()] = at
	}
	m.Added = added
	for permanent := range m.Cleaned {
		if _, ok := c.find(permanent); !ok {
			delete(m.Cleaned, permanent)
		}
	}
}

// clamp corrects times that were recorded while the clock was ahead. Otherwise a replica would not be the one cleaned
// longest ago, and a cycle would not end, until real time catches up.
func (m *Memory) clamp(now time.Time) {
	if m.Cycle.After(now) {
		m.Cycle = now
	}
	latestFirst := slices.SortedFunc(maps.Keys(m.Cleaned), func(a, b string) int {
		return m.Cleaned[b].Compare(m.Cleaned[a])
	})
	for i, permanent := range latestFirst {
		if m.Cleaned[permanent].After(now) {
			m.Cleaned[permanent] = now.Add(-time.Duration(i + 1)) // in the same order, and before a cycle that begins now
		}
	}
}
