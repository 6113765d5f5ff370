package sqlite

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sort"
)

// history is one reading of Rules.Migrations.
type history struct {
	scripts []string // the SQL that runs
	digests []string // digests[n] identifies the first n migrations
}

// digests returns the hash chain of the migrations, which starts with an empty string.
func digests(migrations []string) []string {
	chain := []string{""}
	for i, sql := range migrations {
		chain = append(chain, fmt.Sprintf("%x", sha256.Sum256([]byte(chain[i]+sql))))
	}
	return chain
}

// migrations is the parsed form of Rules.Migrations. docs/spec/sqlite.md explains the readings.
type migrations struct {
	sources []source
	rules9  history
	rules8  []history // the program's exact bytes, and then those of other checkouts
	// sectioned says that the readings differ in more than line ends, so the schema depends on when the cluster switched
	// to rules 9, and a rehearsal may have checked another one.
	sectioned bool
}

func parseMigrations(scripts []string) *migrations {
	m := &migrations{}
	var exact, lf, crlf, normal []string
	for _, script := range scripts {
		s := parseSource(script)
		m.sources, m.rules9.scripts = append(m.sources, s), append(m.rules9.scripts, s.up)
		exact, normal = append(exact, s.exact), append(normal, normalForm(s.exact))
		lf, crlf = append(lf, withLineEnds(s.exact, "\n")), append(crlf, withLineEnds(s.exact, "\r\n"))
	}
	m.rules9.digests, m.sectioned = digests(normal), !slices.Equal(normal, m.rules9.scripts)
	for _, scripts := range [][]string{exact, lf, crlf, normal} {
		m.rules8 = append(m.rules8, history{scripts, digests(scripts)})
	}
	return m
}

// continuing returns the reading that has the digest of a state, and false if there is none.
func (m *migrations) continuing(s state) (history, bool) {
	if s.rules9() {
		return m.rules9, m.rules9.digests[s.applied] == s.digest
	}
	i := slices.IndexFunc(m.rules8, func(h history) bool { return h.digests[s.applied] == s.digest })
	return m.rules8[max(i, 0)], i >= 0
}

// failure names the migration of a version, and its file, in an error.
func (m *migrations) failure(version int, cause error) error {
	name := fmt.Sprint("migration ", version)
	if file := m.sources[version].file; file != "" {
		name += " (" + file + ")"
	}
	return fmt.Errorf("%s: %w", name, cause)
}

// mismatch says why the rules cannot continue a state, or returns empty strings.
func (db *DB) mismatch(s state) (cause, remedy string) {
	if s.attempted > len(db.rules.Migrations) {
		return fmt.Sprintf("it has application version %d, and this program has migrations up to version %d",
			s.attempted-1, db.NewestVersion()), "run the newer program"
	}
	if engine := db.rules.engineOf(s.attempted - 1); s.rules9() && s.engine != engine {
		return fmt.Sprintf("SQLite %s has executed its application version %d, for which Rules.SQLite has %s",
			s.engine, s.attempted-1, engine), "undo the edit, and change SQLite with a new application version"
	}
	if _, ok := db.migrations.continuing(s); ok {
		return "", ""
	}
	remedy = "undo the edit, and append a migration instead"
	for version, source := range db.migrations.sources[:s.applied] {
		if errors.Is(source.refusal, errQuotedLineEnd) {
			remedy += fmt.Sprintf("; if there was no edit, see %v", db.migrations.failure(version, source.refusal))
			break
		}
	}
	return fmt.Sprintf("its migrations up to version %d differ from those of this program", s.applied-1), remedy
}

// checkPending returns an error if a migration from s up to a version would not do what its author means. Under rules
// 8, only the vote can prevent that: once the version is ordered, a replica must act as its peers of release 1.9.0 do.
func (m *migrations) checkPending(s state, version int) error {
	for v := s.applied; v <= version; v++ {
		source := m.sources[v]
		err := source.refusal
		if !s.rules9() {
			err = cmp.Or(err, source.checkWhole())
		}
		if err != nil {
			return m.failure(v, err)
		}
	}
	return nil
}

// logRefusals reports the pending migrations that will fail in spite of the rehearsal.
func (db *DB) logRefusals() error {
	s, err := db.conn.state()
	for version, source := range db.migrations.sources {
		if err == nil && version >= s.applied && source.refusal != nil {
			db.rules.Log.Error("sqlite: a migration will be refused, unless the cluster has already applied it",
				"error", db.migrations.failure(version, source.refusal))
		}
	}
	return err
}

// checkWhole returns an error if the script has SQL outside its up sections.
func (s source) checkWhole() error {
	whole := normalForm(s.exact)
	up := slices.DeleteFunc(slices.Collect(tokens(s.up)), func(word string) bool { return word == ";" })
	for t := range scan(whole) {
		switch {
		case t.comment, t.text == ";":
		case len(up) > 0 && up[0] == t.text:
			up = up[1:]
		default:
			return errorAt(whole, t.at, refuse("a down section", "would also run, because the cluster has rules below 9",
				"raise the protocol version first, or remove the section"))
		}
	}
	return nil
}

// runNext runs the first pending migration.
func (a *attempt) runNext(h history) error {
	c, m, version := a.db.conn, a.db.migrations, a.state.applied
	var counters []counter
	var err error
	if a.state.rules9() {
		counters, err = c.counters()
		err = cmp.Or(err, m.sources[version].refusal)
	}
	if err == nil {
		err = c.migrate(h.scripts[version], counters)
	}
	if err == nil && m.sectioned {
		err = c.checkSchema()
	}
	if err != nil {
		return m.failure(version, err)
	}
	return nil
}

// normalize gives the digest and the stored schema their normal form, at the switch to rules 9. The caller must then
// store the state.
func (a *attempt) normalize() error {
	c := a.db.conn
	a.state.digest = a.db.migrations.rules9.digests[a.state.applied]
	objects, err := c.objects()
	if err != nil {
		return err
	}
	err = c.exec("PRAGMA writable_schema = ON")
	for _, o := range objects {
		if sql := normalForm(o.sql); err == nil && sql != o.sql {
			err = c.exec("UPDATE sqlite_schema SET sql = ? WHERE type = ? AND name = ?", sql, o.kind, o.name)
		}
	}
	return cmp.Or(err, c.exec("PRAGMA writable_schema = RESET"))
}

// rehearse runs all migrations on an empty database. Data cannot change a schema, so only the rehearsal checks it.
func (m *migrations) rehearse() error {
	err := m.rehearseScripts(m.rules9.scripts)
	if err == nil || local(err) {
		return err
	}
	// Later scripts may rely on down sections that have run under rules 8.
	for v, source := range slices.Backward(m.sources) {
		if source.up == normalForm(source.exact) {
			continue
		}
		if m.rehearseScripts(slices.Concat(m.rules8[0].scripts[:v+1], m.rules9.scripts[v+1:])) == nil {
			return nil
		}
	}
	return err
}

func (m *migrations) rehearseScripts(scripts []string) error {
	c, err := connectMemory()
	if err != nil {
		return err
	}
	defer c.close()
	if err := c.exec("BEGIN"); err != nil {
		return err
	}
	for version, script := range scripts {
		err := c.rehearse(script)
		if err != nil && !local(err) && m.sources[version].refusal != nil {
			err = m.sources[version].refusal // the likely cause
		}
		if err != nil {
			return m.failure(version, err)
		}
	}
	return nil
}

// rehearse runs a script, and checks the resulting schema. If a check fails, it searches for the statement at fault.
func (c *conn) rehearse(script string) error {
	try := func(script string) error {
		if err := c.migrate(script, nil); err != nil {
			return err
		}
		return forMigration(c.checkSchema())
	}
	if err := c.exec("SAVEPOINT rehearsal"); err != nil {
		return err
	}
	failure := try(script)
	if failure == nil {
		return c.exec("RELEASE rehearsal")
	}
	if _, located := errors.AsType[*lineError](failure); located || local(failure) {
		return failure
	}
	all := slices.Collect(statements(script))
	culprit := sort.Search(len(all)-1, func(i int) bool {
		// The first statements alone may lack their COMMIT.
		prefix := slices.DeleteFunc(slices.Clone(all[:i+1]), statement.controlsTransaction)
		var sql []byte
		for _, s := range prefix {
			sql = append(sql, s.sql...)
		}
		err := c.exec("ROLLBACK TO rehearsal")
		if err == nil {
			err = try(string(sql))
		}
		return err != nil && err.Error() == failure.Error()
	})
	if len(all) == 0 {
		return failure
	}
	return errorAt(script, all[culprit].locate(failure), failure)
}
