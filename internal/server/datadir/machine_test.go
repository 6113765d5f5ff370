package datadir

import (
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// machine has the directory of r1 in memory, under a name with pattern characters.
type machine struct {
	*testing.T
	*memfs.FS
	cfg     config.Config
	unmount func()
	reads   bool // eachFault also hits operations that change nothing
}

const mountPoint = "/datadir-test"

func newMachine(t *testing.T) *machine {
	m := &machine{T: t, unmount: func() {}}
	m.use(memfs.New(mountPoint))
	t.Cleanup(func() { m.unmount() })
	c := config.Cluster{Name: "test", Rules: 5, F: 1, Auth: config.AuthReplica, AnyClient: true,
		Limits: config.DefaultLimits()}
	for id := 1; id <= 4; id++ {
		c.Replicas = append(c.Replicas, config.Addresses(id, config.BasePort, config.Host{ID: id, Host: "127.0.0.1"}))
	}
	n := config.Local()
	n.Storage.Mode = config.StorageDurable
	const dir = mountPoint + `/a[b *?\`
	_, err := config.Create(dir, c, n)
	must(t, err)
	m.cfg, err = config.Load(dir + "/r1")
	must(t, err)
	return m
}

func (m *machine) use(disk *memfs.FS) {
	m.unmount()
	m.FS, m.unmount = disk, vfs.Mount(mountPoint, disk)
}

func (m *machine) path(name string) string { return filepath.Join(m.cfg.Dir, name) }

// with loads the configuration, opens the directory, and calls do.
func (m *machine) with(do func(*Dir, config.Config) error) error {
	cfg, err := config.Load(m.cfg.Dir)
	if err != nil {
		return err
	}
	d, err := Open(cfg.Dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return do(d, cfg)
}

// start makes the writes of a start, as if the peers confirmed the directory.
func (m *machine) start() (p membership.Plan, err error) {
	err = m.with(func(d *Dir, cfg config.Config) error {
		err := errors.Join(d.Repair(cfg, true, quiet), d.Migrate())
		if err == nil {
			cfg, err = d.Resume(cfg)
		}
		s, damage := d.Situation(cfg)
		if err = cmp.Or(err, damage); err != nil {
			return err
		}
		p = membership.Start(s)
		if err := d.Prepare(cfg, p, "a test", quiet); err != nil || p.Role != membership.Signs {
			return err
		}
		return errors.Join(append(d.CheckState(cfg), d.Admit(cfg, 1))...)
	})
	return p, err
}

func (m *machine) mustStart() membership.Plan {
	m.Helper()
	p, err := m.start()
	must(m.T, err)
	return p
}

func forget(d *Dir, cfg config.Config) error { return d.RecordLoss(cfg, membership.Loss{}, "a test") }

// rotation returns the change that certifies the new key.
func rotation(d *Dir, cfg config.Config) (*reconfig.Document, error) {
	key, err := d.NewKey(cfg)
	if err != nil {
		return nil, err
	}
	change, err := reconfig.NewRenewal(cfg.Cluster, reconfig.Operators{}, 1, key.Public().(ed25519.PublicKey),
		func(b []byte) ([]byte, error) { return ed25519.Sign(d.Keys()[config.KeyFile].Key, b), nil })
	if err == nil {
		change.Introduce(cfg.Cluster, key)
	}
	return change, err
}

func certify(d *Dir, cfg config.Config) error {
	change, err := rotation(d, cfg)
	if err = cmp.Or(d.chainErr, err); err != nil {
		return err
	}
	return d.chain.Begin(change)
}

// fullMachine has rotated its key, waits for another rotation, and has every state file.
func fullMachine(t *testing.T) *machine {
	m := newMachine(t)
	must(t, errors.Join(m.with(forget), m.with(certify)))
	m.mustStart()
	must(t, m.with(func(d *Dir, cfg config.Config) error {
		must(t, d.RecordLoss(cfg, membership.Loss{OnlyLog: true, Epoch: 2}, "a test"))
		change, err := rotation(d, cfg)
		must(t, err)
		_, err = d.RecordRule(&cfg.Cluster, membership.Plan{LegacyRule: true}, 17)
		return errors.Join(err, d.chain.Keep(change), d.SetEnding(host.Ended{Epoch: 2, Ending: host.Ending{Decided: 40}}),
			d.SetUsage(Usage{First: 1, Way: "none"}), d.Write(config.JoinedFile, nil),
			d.Write(recovery.RecordFile, []byte(`{"trust":"replaced","wrong":12}`)))
	}))
	m.SyncAll()
	return m
}

var stateFiles = []string{dirlock.MarkerFile, RenewalFile, EndingFile, ApplicationFile, recovery.RecordFile,
	"journal-2.rule"}

// facts returns everything that a start concludes from the directory of a fullMachine.
func (m *machine) facts() (text string, err error) {
	err = m.with(func(d *Dir, cfg config.Config) error {
		s, err := d.Situation(cfg)
		if err := errors.Join(append(d.CheckState(cfg), err, d.chainErr, d.MarkerError(true))...); err != nil {
			return err
		}
		ending, _ := d.Ending()
		usage, _ := d.Usage()
		rule, _ := d.rule(2)
		change, missing := rotation(d, cfg)
		_, trust, err := d.OpenRecovery()
		text = fmt.Sprint(s, ending, usage, rule, trust.Wrong(12), trust.Wrong(13), d.Former(cfg) != nil,
			reconfig.FirstEpoch(cfg, d.chain), missing == nil && d.chain.Find(change.Digest()) != nil)
		return err
	})
	return text, err
}

// eachFault runs do once for each of its file operations, on a copy of the disk, with a fault there. Then it calls
// check.
func (m *machine) eachFault(fault func() error, do func(), check func(memfs.Op)) {
	disk := m.Clone()
	defer m.use(disk)
	for n := 1; ; n++ {
		m.use(disk.Clone())
		hit, count := memfs.Op{}, 0
		m.SetHook(func(op memfs.Op) error {
			if !op.Kind.Mutates() && !m.reads {
				return nil
			}
			if count++; count != n {
				return nil
			}
			hit = op
			return fault()
		})
		if do(); hit.N == 0 {
			if n == 1 {
				m.Fatal("no fault was injected")
			}
			return
		}
		m.SetHook(nil)
		m.Restart()
		check(hit)
	}
}

func ioError() error { return syscall.EIO }

// crashes are an I/O error, a kill and a power loss.
func (m *machine) crashes() []func() error {
	return []func() error{ioError, func() error { m.Kill(); return memfs.ErrDown },
		func() error { m.PowerLoss(nil); return memfs.ErrDown }}
}
