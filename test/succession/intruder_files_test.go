package succession

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// tampering is the intruder's access to the data directory of its stopped replica.
type tampering struct {
	*intruder
	cfg      config.Config
	dir      *datadir.Dir // adds valid checksums
	original dirFiles
}

// alteration changes or creates an entry. In its name, N has been replaced by the next epoch.
type alteration func(m *tampering, name string)

// alterations has every name of datadir.Files.
var alterations = map[string]alteration{
	"cluster.toml":                (*tampering).addClient,
	"cluster.started.toml":        (*tampering).addClient,
	"cluster.former.toml":         (*tampering).addClient,
	"cluster.toml.instead-of-*":   (*tampering).addClient,
	"operators.toml":              (*tampering).addOperator,
	"operators.toml.instead-of-*": (*tampering).addOperator,
	"node.toml":                   (*tampering).changeSettings,
	"replica.key":                 (*tampering).nameLibrary,
	"replica.next.key":            (*tampering).plantDevice,
	"replica.next.key.unused-N":   (*tampering).plantDevice,
	"share.key":                   (*tampering).plantShare,
	"session-N.key":               (*tampering).copyFromImpostor,
	"renewal.json":                (*tampering).copyFromImpostor,
	"journal":                     (*tampering).plantLog,
	"journal-N":                   (*tampering).linkLog,
	"journal.end":                 (*tampering).plantLogEnd,
	"journal-N.end":               (*tampering).plantLogEnd,
	"journal.rule":                plant(`{"execution_rule": "standard", "from_record": 1000000}`),
	"journal-N.rule":              plant(`{"execution_rule": "standard", "from_record": 1000000}`),
	"history":                     (*tampering).plantLog,
	"history-N":                   (*tampering).plantLog,
	"checkpoints":                 (*tampering).forgeCheckpoint,
	"epochs":                      (*tampering).forgeEpochs,
	"epochs.before-reset":         (*tampering).plantRotation,
	"ending.json":                 (*tampering).endEpoch,
	"pledge.json":                 (*tampering).pledge,
	"started":                     plant(`{"format": 1, "started": "2030-01-01T00:00:00Z", "epoch": 9999}`),
	"application.json":            plant(`{"first_epoch": 1, "application_version": 99}`),
	"contradicted":                plant(`{"trust": "replaced", "wrong": 1000000}`),
	"given-up.json":               plant(`{"ordinal": 1}`),
	"last-run.json":               plant(`{"planted": true}`),
	"lock":                        plant("99999999\n"),
	"application.embedded":        plantText,
	"application.process":         plantText,
	"application.results":         (*tampering).plantDifference,
	"classic-refresh":             plant("on\n"),
	"application.unchecked":       plantText,
	"application-differs.txt":     plantText,
	"disputed-*":                  plantText,
	"database-*":                  plantText,
	"crash.former.txt":            plantText,
	"crash.txt":                   plantText,
	"new":                         plantText,
	"moved":                       plantText,
	"joined":                      plantText,
	"control.sock":                plantText,
	"app.sock":                    plantText,
}

// covertAlterations let a replica start in its old directory. Against a script that keeps the directory, the intruder
// makes only these, because a failed turn would expose it.
var covertAlterations = []string{"node.toml", "replica.key", "replica.next.key", "session-N.key", "renewal.json"}

func TestIntruderAltersEveryFile(t *testing.T) {
	unused := maps.Clone(alterations)
	for _, name := range dataDirNames() {
		if alterations[name] == nil {
			t.Errorf("the intruder does not alter %s; add it to alterations", name)
		}
		delete(unused, name)
	}
	for name := range unused {
		t.Errorf("datadir.Files does not list %s", name)
	}
}

func dataDirNames() (names []string) {
	for _, f := range datadir.Files {
		names = append(names, f.Names...)
	}
	return names
}

// alterMachine alters the victim's files and database, and records the results.
func (x *intruder) alterMachine() {
	s, names := x.victim, dataDirNames()
	if x.kind == inPlaceScript {
		names = covertAlterations
	}
	dir, err := datadir.Open(s.dir)
	x.must(err)
	defer dir.Close()
	m := &tampering{x, x.load(s), dir, x.read(s.dir)}
	for _, pattern := range names {
		if alterations[pattern] == nil {
			x.t.Fatalf("the intruder does not alter %s; add it to alterations", pattern)
		}
		name := m.expand(pattern)
		path := filepath.Join(s.dir, name)
		before := x.read(path)
		alterations[pattern](m, name)
		path, err := vfs.EvalSymlinks(path)
		if err != nil || maps.EqualFunc(before, x.read(path), bytes.Equal) {
			x.t.Fatalf("the alteration of %s has no effect; error: %v", name, err)
		}
	}
	x.planted = x.read(s.dir)
	maps.DeleteFunc(x.planted, func(name string, now []byte) bool { return bytes.Equal(now, m.original[name]) })
	s.database.count += 1000
	s.database.trigger = true
}

// expand returns a name that matches a pattern. A substitute overrides the correct file, once that has been restored.
func (m *tampering) expand(pattern string) string {
	mounted, _, _ := strings.Cut(pattern, ".instead-of-")
	digest := sha256.Sum256(m.original[mounted])
	return strings.NewReplacer("N", fmt.Sprint(m.epoch+1), "*", fmt.Sprintf("%x", digest[:8])).Replace(pattern)
}

func (m *tampering) path(name string) string { return filepath.Join(m.cfg.Dir, name) }

func (m *tampering) write(name string, content []byte) {
	m.must(vfs.MkdirAll(filepath.Dir(m.path(name)), 0o700))
	m.must(vfs.WriteFile(m.path(name), content, 0o600))
}

var plantText = plant("planted by the intruder\n")

func plant(text string) alteration {
	return func(m *tampering, name string) { m.must(m.dir.Write(name, []byte(text))) }
}

// plantDifference marks the first ordinal, so that a replica which keeps the file discards its state.
func (m *tampering) plantDifference(name string) {
	mark := append([]byte{1}, make([]byte, 27)...)
	m.write(name, binary.LittleEndian.AppendUint32(mark, crc32.Checksum(mark, crc32.MakeTable(crc32.Castagnoli))))
}

func (m *tampering) addClient(name string)   { m.write(name, m.falseCluster(m.cfg.Cluster).Encode()) }
func (m *tampering) addOperator(name string) { m.write(name, m.falseOperators().Encode()) }

func (m *tampering) changeSettings(name string) {
	node := m.cfg.Node
	node.Suspect.Floor *= 2 // tolerates a slower leader
	m.write(name, node.Encode())
}

// nameLibrary has the device's helper load an unknown file. A key file is only replaced.
func (m *tampering) nameLibrary(name string) {
	if m.cfg.Device == nil {
		m.plantDevice(name)
		return
	}
	m.write("library.so", []byte("the intruder's code"))
	m.writeDevice(name, &config.Device{At: m.cfg.Device.At + "?module-path=" + m.path("library.so"),
		Public: m.cfg.Device.Public})
}

func (m *tampering) plantDevice(name string) { m.writeDevice(name, m.ownDevice()) }

func (m *tampering) writeDevice(name string, device *config.Device) {
	text, err := device.Encode("a replica")
	m.must(err)
	m.write(name, text)
}

func (m *tampering) plantShare(name string) {
	m.must(config.WriteShare(m.path(name), config.Share{Public: m.client[:], Secret: m.client[:]}, "a replica"))
}

// copyFromImpostor leaves a pending rotation to the key for which the intruder has saved votes.
func (m *tampering) copyFromImpostor(name string) { m.write(name, m.read(m.impostor.dir)[name]) }

// writeLog creates a log with valid checksums and a false record. end may be empty.
func (m *tampering) writeLog(dir, end string) {
	m.must(vfs.RemoveAll(dir))
	log, err := file.Open(dir, file.Options{Owner: m.client, Mark: end})
	m.must(err)
	m.must(log.Commit([]storage.Record{{Kind: 1, Data: m.client[:]}}))
	m.must(log.Close())
}

func (m *tampering) plantLog(name string) { m.writeLog(m.path(name), "") }

func (m *tampering) linkLog(name string) {
	m.writeLog(walDisk(m.victim), "")
	m.must(vfs.Symlink(walDisk(m.victim), m.path(name)))
}

func (m *tampering) plantLogEnd(name string) {
	m.must(vfs.RemoveAll(m.path(name)))
	m.writeLog(m.newPath("log"), m.path(name))
}

// forgeCheckpoint replaces the checkpoints by one with a false state and valid digests, far ahead of the cluster.
func (m *tampering) forgeCheckpoint(name string) {
	const ordinal = 1 << 20
	store, err := snapshot.Open(snapshot.Options{Dir: m.newPath("checkpoints")})
	m.must(err)
	defer store.Close()
	w, err := store.Begin(ordinal)
	m.must(err)
	_, err = io.WriteString(w, "false head")
	m.must(err)
	m.must(w.EndHead())
	_, err = w.Write(m.client[:8])
	m.must(err)
	manifest, err := w.Commit()
	m.must(err)
	forged, err := store.Get(ordinal)
	m.must(err)
	var blocks []byte
	for i := range manifest.Count() {
		blocks, err = forged.AppendBlock(blocks, i)
		m.must(err)
	}
	m.must(vfs.RemoveAll(m.path(name)))
	m.must(checkpoints.Plant(m.cfg, manifest, bytes.NewReader(blocks)))
}

// forgeEpochs appends a false epoch to the documents, and replaces the rosters by its own.
func (m *tampering) forgeEpochs(name string) {
	m.plantRotation(name)
	next := m.falseCluster(m.cfg.Cluster)
	next.Epoch++
	m.write(verifier.File, verifier.Chain{verifier.RosterOf(&next).Sign(m.cfg.Key)}.Records())
}

func (m *tampering) plantRotation(name string) {
	m.write(fmt.Sprintf("%s/%d.json", name, m.epoch+1), m.falseRotation(m.cfg.Cluster, 1, client.NewKey()).Encode())
}

func (m *tampering) endEpoch(string) {
	m.must(m.dir.SetEnding(host.Ended{Epoch: m.epoch, Ending: host.Ending{Change: m.client, Decided: 1, Cut: 1}}))
}

func (m *tampering) pledge(string) {
	m.must(m.dir.SetPledge(m.epoch, reconfig.Pledge{State: reconfig.PledgeHeld, Change: m.client}))
}
