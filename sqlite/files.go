package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/config"
)

// maxMigrationBytes limits a file of ReadMigrations.
const maxMigrationBytes = 16 << 20

// ReadMigrations returns the scripts for Rules.Migrations from a directory of goose, golang-migrate, sqlx or dbmate.
// Embed the whole directory, so that all replicas have the same files, and none is overlooked:
//
//	//go:embed migrations
//	var files embed.FS
//
//	migrations, err := sqlite.ReadMigrations(files, "migrations")
//
// A file's name begins with a number, and ends with .sql or .up.sql. The files are ordered by their numbers, which may
// have gaps or be timestamps. The first file is application version 0, the second is version 1, and so on, so a new
// file needs the highest number. Only up sections are returned, each after a comment that names its file for error
// messages. Renaming a file, or editing its down section, changes no migration.
//
// ReadMigrations ignores files that end with .down.sql, hidden files, backups of editors, and whatever has neither a
// number nor the extension .sql. It returns a [config.Problem] for any other entry, such as a migration in Go, for two
// files with one number, and for a file of more than 16 MiB. It also refuses SQL that would silently have another
// meaning, such as a parameter or goose's ENVSUB; that error wraps [ErrRefused]. [Open] checks the rest.
func ReadMigrations(fsys fs.FS, dir string) ([]string, error) {
	files, err := listMigrations(fsys, path.Clean(dir))
	if err != nil {
		return nil, err
	}
	var scripts []string
	for _, f := range files {
		text, err := readMigration(fsys, f.path)
		if err != nil {
			return nil, unreadable(f.path, err)
		}
		header := fileComment + strings.ReplaceAll(f.path, "\n", " ") + "\n"
		s := parseSource(header + text)
		if e, ok := errors.AsType[*lineError](s.refusal); ok {
			return nil, &invalidRules{&config.Problem{File: f.path, Line: e.line, What: e.cause.Error()}, e}
		}
		scripts = append(scripts, header+s.up)
	}
	return scripts, nil
}

func unreadable(name string, cause error) error {
	return &invalidRules{&config.Problem{File: name, What: "cannot read migrations: " + cause.Error()}, cause}
}

func readMigration(fsys fs.FS, name string) (string, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxMigrationBytes+1))
	if len(text) > maxMigrationBytes {
		return "", errors.New("the file has more than 16 MiB; import large data with updates")
	}
	return string(text), err
}

// migrationFile is a numbered file.
type migrationFile struct {
	path   string
	number string // in decimal, without leading zeros
}

var (
	leadingNumber = regexp.MustCompile(`^0*(\d+)`)
	ignoredName   = regexp.MustCompile(`^[.#]|(?:~|\.bak|\.orig|\.md|_test\.go)$`)
)

// listMigrations returns the files with up sections, in their order.
func listMigrations(fsys fs.FS, dir string) ([]migrationFile, error) {
	entries, err := fs.ReadDir(fsys, dir)
	if err != nil {
		return nil, unreadable(dir, err)
	}
	var ups, downs []migrationFile
	for _, entry := range entries {
		name, f := strings.ToLower(entry.Name()), migrationFile{path: path.Join(dir, entry.Name())}
		if match := leadingNumber.FindStringSubmatch(name); match != nil {
			f.number = match[1]
		}
		isSQL := path.Ext(name) == ".sql" && !entry.IsDir()
		switch {
		case ignoredName.MatchString(name), f.number == "" && !isSQL:
		case f.number == "":
			return nil, f.problem("its name does not begin with a number",
				"rename it like 0001_users.sql, or move it if it is no migration")
		case entry.IsDir():
			return nil, f.problem("it is a directory", "move its up script to "+f.path+".sql")
		case !isSQL:
			return nil, f.problem("it is no .sql file, and only SQL can run in a migration",
				"write it in SQL, or remove it and change the data with updates")
		case strings.HasSuffix(name, ".down.sql"):
			downs = append(downs, f)
		default:
			ups = append(ups, f)
		}
	}
	slices.SortStableFunc(ups, migrationFile.compare)
	for i := 1; i < len(ups); i++ {
		if ups[i].number == ups[i-1].number {
			return nil, ups[i].problem("it has the same number as "+ups[i-1].path, "give the newer file the highest number")
		}
	}
	for _, f := range downs {
		if _, found := slices.BinarySearchFunc(ups, f, migrationFile.compare); !found {
			return nil, f.problem("no .up.sql file has its number", "add that file, or remove this one")
		}
	}
	if len(ups) == 0 {
		return nil, &config.Problem{File: dir, What: "the directory has no migrations",
			Remedy: "pass the directory that directly contains files such as 0001_users.sql"}
	}
	return ups, nil
}

func (f migrationFile) compare(other migrationFile) int {
	return cmp.Or(cmp.Compare(len(f.number), len(other.number)), cmp.Compare(f.number, other.number))
}

func (f migrationFile) problem(cause, remedy string) error {
	return &config.Problem{File: f.path, What: fmt.Sprint("cannot use it as a migration: ", cause), Remedy: remedy}
}
