package releases

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestStored: today's program opens the folders in testdata/stored, which released builds wrote. Each replica goes on
// with its own, in the epoch that it was in. Everything that was acknowledged is there in its place, and was executed
// once; ordering goes on, and operators can change the cluster. All that holds again when all replicas were killed.
//
//make:test-programs
func TestStored(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	archives, err := filepath.Glob(filepath.Join("testdata", "stored", "*", "*.tar.gz"))
	if err != nil || len(archives) < 24 {
		t.Fatalf("only %d archives are there: %v", len(archives), err)
	}
	for _, archive := range archives {
		name := strings.TrimSuffix(filepath.Base(archive), ".tar.gz")
		t.Run("release "+filepath.Base(filepath.Dir(archive))+"/"+name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			extract(t, archive, dir)
			s := openArchived(t, filepath.Join(dir, name))
			s.live()
			s.opened()
			s.again()
			s.goOn()
			s.held()
			if _, err := os.Stat(s.OperatorKey()); err == nil {
				s.renew()
				s.goOn()
			}
			s.fall()
			s.live()
			s.goOn()
			s.checkCopies()
			s.checkSaved()
		})
	}
}

// kept is an update that was acknowledged when the folders were written.
type kept struct {
	Replica int    `json:"replica"` // whose client submitted it
	Key     string `json:"key"`     // the file of the listed client that did instead
	Payload string `json:"payload"`
	Epoch   uint32 `json:"epoch"`
	Ordinal uint64 `json:"ordinal"`
	Index   uint32 `json:"index"`
	Seq     uint64 `json:"seq"`
}

// archived is a cluster that a released build wrote.
type archived struct {
	*replicas
	told struct {
		Application  string            `json:"application"`
		Pad          int               `json:"pad"`
		Stream       status            `json:"stream"` // how far it was, at least
		Status       map[string]status `json:"status"` // of each replica, if all were stopped
		Acknowledged []kept            `json:"acknowledged"`

		Outvoted []int `json:"outvoted"` // the replicas that withhold their results

		Kind   string                `json:"kind"`
		Copies map[string]string     `json:"copies"` // SHA-256 of each copy of a disputed checkpoint
		Spool  struct{ Replica int } `json:"spool"`  // it has a fetched checkpoint, and the later records in its spool

		Repeat  []kept           `json:"repeat"`  // the last update of each listed client
		Tables  tables           `json:"tables"`  // of the program sql
		Rebuilt []int            `json:"rebuilt"` // the replicas that distrust their databases
		Saved   map[string]saved `json:"saved"`   // by file
	}
	build *release // that runs the replicas
	lives int
	words map[int]*words // the applications of this life, if the replicas have none themselves
	more  []update       // that were acknowledged since
}

// openArchived prepares the replicas in a folder.
func openArchived(t *testing.T, dir string) *archived {
	t.Helper()
	s := &archived{replicas: openCluster(t, dir), words: map[int]*words{}}
	s.build = today
	text, err := os.ReadFile(filepath.Join(dir, "acknowledged.json"))
	if err == nil {
		err = json.Unmarshal(text, &s.told)
	}
	if err != nil || len(s.told.Acknowledged) == 0 {
		t.Fatalf("what was acknowledged cannot be read: %v", err)
	}
	folders, err := filepath.Glob(filepath.Join(dir, "r*", "node.toml"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range folders {
		id, err := strconv.Atoi(filepath.Base(filepath.Dir(f))[1:])
		if err != nil {
			t.Fatal(err)
		}
		s.IDs = append(s.IDs, id)
	}
	s.since, s.kind, s.program = s.told.Stream, s.told.Application, []string{"prime", "run", "--dir"}
	switch s.kind {
	case "words":
		s.kind = "socket"
	case "plain":
		s.kind, s.program = "echo", []string{"replica"}
	case "newmap":
		s.kind, s.program = "mapped", []string{"mapped"}
	case "sql":
		s.program = sqlProgram
	}
	if s.told.Kind == "forwarded" || s.told.Kind == "joined" { // nothing listens at the announced client addresses
		s.manager = dir
	}
	for _, f := range folders {
		serveNothing(t, f)
	}
	return s
}

// live starts all replicas, with applications that know nothing.
func (s *archived) live() {
	s.t.Helper()
	s.lives++
	for _, id := range s.IDs {
		if s.kind == "socket" {
			s.words[id] = attach(s.t, s.DirOf(id), s.told.Pad)
		}
	}
	switch spooled := s.told.Spool.Replica; {
	case s.lives == 1 && spooled != 0:
		// If it hears of a later checkpoint before its application has attached, it fetches that, and drops its spool.
		s.startAlone(spooled)
		s.startOthers(spooled)
	case s.lives == 1 && len(s.told.Outvoted) > 0:
		outvoted := s.told.Outvoted[0]
		s.startAlone(outvoted) // with its peers, the dispute may end at once
		if !s.status(outvoted).Work.Withheld {
			s.t.Fatalf("r%d has forgotten that it is outvoted", outvoted)
		}
		s.startOthers(outvoted)
	default:
		s.start(s.build, s.IDs...)
	}
	s.endDispute()
}

// endDispute submits updates at another replica until the outvoted ones accept updates again. That takes a new
// checkpoint, in which the snapshots are equal. An idle cluster may need a minute to make one.
func (s *archived) endDispute() {
	s.t.Helper()
	other := s.IDs[slices.IndexFunc(s.IDs, func(id int) bool { return !slices.Contains(s.told.Outvoted, id) })]
	for _, id := range s.told.Outvoted {
		wait.For(s.t, func() error {
			if !s.status(id).Work.Withheld {
				return nil
			}
			s.submit(other, "towards a checkpoint")
			return fmt.Errorf("r%d withholds its results", id)
		})
	}
}

// startAlone starts a replica before its peers, and waits until its application has attached.
func (s *archived) startAlone(id int) {
	s.t.Helper()
	s.spawn(s.build, id)
	s.Procs[id].WaitText("application attached")
}

// startOthers starts the peers of a replica after startAlone, and waits until all are ready.
func (s *archived) startOthers(first int) {
	s.t.Helper()
	s.start(s.build, slices.DeleteFunc(slices.Clone(s.IDs), func(id int) bool { return id == first })...)
	s.ready(first)
	s.watchWith(today, first)
}

// fall ends everything at once.
func (s *archived) fall() {
	s.t.Helper()
	s.Kill(s.IDs...)
	for _, w := range s.words {
		w.detach()
	}
}

// opened demands that each replica goes on with what is in its folder: none has to begin anew.
func (s *archived) opened() {
	s.t.Helper()
	for _, id := range s.IDs {
		is := s.status(id)
		if is.Epoch != s.told.Stream.Epoch {
			s.t.Fatalf("r%d was in epoch %d, and is in %d", id, s.told.Stream.Epoch, is.Epoch)
		}
		was, stopped := s.told.Status[fmt.Sprint("r", id)]
		if stopped && (is.Ordinal != was.Ordinal || is.Delivered != was.Delivered || is.Digest != was.Digest) {
			s.t.Fatalf("r%d was stopped with %+v, and has %+v", id, was, is)
		}
	}
	if id := s.told.Spool.Replica; id != 0 {
		s.Procs[id].WaitText("computed a recent")
		s.watchWith(today, s.IDs[0]) // the other's stream has a gap
	}
}

// checkCopies checks that the copies of disputed checkpoints are unchanged. One may be the only correct state.
func (s *archived) checkCopies() {
	s.t.Helper()
	for file, want := range s.told.Copies {
		if content, err := os.ReadFile(filepath.Join(s.Dir, file)); fmt.Sprintf("%x", sha256.Sum256(content)) != want {
			s.t.Errorf("%s has changed: %v", file, err)
		}
	}
}

// again submits updates that were acknowledged under their numbers: they must not be executed again.
func (s *archived) again() {
	s.t.Helper()
	repeat := slices.Clone(s.told.Repeat)
	for _, id := range s.IDs {
		var last kept
		for _, a := range s.told.Acknowledged {
			if a.Replica == id && a.Seq > last.Seq {
				last = a
			}
		}
		if last.Seq != 0 {
			repeat = append(repeat, last)
		}
	}
	for _, last := range repeat {
		var got struct {
			kept
			Outcome string `json:"outcome"`
		}
		as := []string{"--dir", s.DirOf(last.Replica)}
		if last.Key != "" {
			as = []string{"--dir", s.Dir, "--key", filepath.Join(s.Dir, last.Key)}
		}
		text := today.prime(s.t, append([]string{"submit", "--json", "--timeout", patience.String(), "--number",
			fmt.Sprint(last.Seq), last.Payload}, as...)...)
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			s.t.Fatalf("%v in %s", err, text)
		}
		there := got.Epoch == last.Epoch && got.Ordinal == last.Ordinal && got.Index == last.Index
		if got.Outcome != "executed" && !there {
			s.t.Fatalf("%+v was submitted again under its number, and there is %s", last, text)
		}
	}
}

// goOn has each replica get an update ordered, and demands that all have one stream, which goes on where it was, and
// that their applications have executed it.
func (s *archived) goOn() {
	s.t.Helper()
	last := s.told.Acknowledged[len(s.told.Acknowledged)-1].Ordinal
	for _, id := range s.IDs {
		u := update{Payload: fmt.Sprintf("life %d, r%d: %d", s.lives, id, len(s.more))}
		text := s.submitJSON(id, u.Payload)
		var got struct {
			*update
			Result []byte `json:"result"`
		}
		got.update = &u
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			s.t.Fatalf("%v in %s", err, text)
		}
		if u.Ordinal <= last {
			s.t.Fatalf("the order began anew: ordinal %d after %d", u.Ordinal, last)
		}
		last, u.Value = u.Ordinal, got.Result
		s.more = append(s.more, u)
		all := int64(len(s.told.Acknowledged) + len(s.more))
		if n, _ := strconv.ParseInt(string(u.Value), 10, 64); s.kind == "mapped" && n < all {
			s.t.Errorf("%d updates were acknowledged, and the application has %s", all, u.Value)
		}
		if s.kind == "store" && new(big.Int).SetBytes(u.Value).Cmp(big.NewInt(all)) < 0 {
			s.t.Errorf("%d updates were acknowledged, and the application has %x", all, u.Value)
		}
	}
	s.check(s.more)
	s.executed()
}

// executed demands that the applications that tell have executed every update that was acknowledged once.
func (s *archived) executed() {
	s.t.Helper()
	newest := s.more[len(s.more)-1].Payload
	for _, id := range s.IDs {
		var count map[string]int
		switch s.kind {
		case "socket":
			wait.Until(s.t, fmt.Sprintf("the application of r%d has executed %q", id, newest), func() bool {
				count = s.words[id].counts()
				return count[newest] > 0
			})
		case "echo":
			payload := base64.StdEncoding.EncodeToString([]byte(newest))
			there := func(line string) bool { return strings.Contains(line, payload) }
			lines := s.Procs[id].WaitLines(newest, func(all []string) bool { return slices.ContainsFunc(all, there) })
			count = map[string]int{}
			for _, w := range parsed[watched](s.t, lines) {
				count[string(w.Payload)]++
			}
		case "sql":
			count = s.checkDatabase(id)
		default:
			continue
		}
		for _, a := range s.told.Acknowledged {
			if count[a.Payload] != 1 {
				s.t.Fatalf("the application of r%d has executed %+v %d times", id, a, count[a.Payload])
			}
		}
		for _, u := range s.more {
			if count[u.Payload] != 1 {
				s.t.Fatalf("the application of r%d has executed %q %d times", id, u.Payload, count[u.Payload])
			}
		}
	}
}

// held demands that the part of the stream that replicas still have is what was acknowledged. The digests have proved
// the rest.
func (s *archived) held() {
	s.t.Helper()
	records, first, there := s.records(s.more[len(s.more)-1].Ordinal), uint64(1<<63), 0
	for p := range records {
		first = min(first, p.Ordinal)
	}
	for _, a := range s.told.Acknowledged {
		if a.Ordinal < first {
			continue
		}
		there++
		r := records[app.Position{Ordinal: a.Ordinal, Index: a.Index}]
		if string(r.Payload) != a.Payload || r.Seq != a.Seq || r.Epoch != a.Epoch {
			s.t.Fatalf("%+v was acknowledged, and there is %+v", a, r)
		}
	}
	s.t.Logf("%d updates were acknowledged, and %d of them are still held", len(s.told.Acknowledged), there)
}
