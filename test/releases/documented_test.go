package releases

import (
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// userPages returns the text of the README and of the pages for users, by path.
func userPages(t *testing.T, source fs.FS) map[string]string {
	t.Helper()
	forUsers := regexp.MustCompile(`^(README|docs/.*)\.md$`)
	forDevelopers := regexp.MustCompile(`^docs/(adr/|internals/|CONTRIBUTING)`)
	pages := map[string]string{}
	err := fs.WalkDir(source, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !forUsers.MatchString(path) || forDevelopers.MatchString(path) {
			return err
		}
		text, err := fs.ReadFile(source, path)
		pages[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return pages
}

// documented has the names that pages show as code.
type documented struct {
	objects map[types.Object]bool // declarations of packages
	// A page rarely names the type of a field or method. Its name therefore counts for each type that has it, and that
	// a program can reach from objects. The same applies to JSON keys.
	members, keys map[string]bool
}

var (
	fencedBlock  = regexp.MustCompile("(?ms)^\\s*```(\\w*)[^\n]*\n(.*?)^\\s*```")
	codeSpan     = regexp.MustCompile("`([^`]+)`")
	shellCommand = regexp.MustCompile(`^(go|make|prime[\w-]*) `)
	notCode      = regexp.MustCompile(`"[^"\n]*"|//.*`)
	selector     = regexp.MustCompile(`\w+(\.\w+)*`)
	quotedKey    = regexp.MustCompile(`"(\w+)":`)
	keyPath      = regexp.MustCompile(`^[a-z0-9_.\[\]]+$`)
)

// documentedIn finds the names of packages in the code spans, Go blocks and JSON blocks of pages.
func documentedIn(pages map[string]string, packages map[string]*types.Package) documented {
	d := documented{map[types.Object]bool{}, map[string]bool{}, map[string]bool{}}
	for _, page := range pages {
		d.addPage(page, slices.Collect(maps.Values(packages)))
	}
	return d
}

func (d documented) addPage(page string, packages []*types.Package) {
	var code, unqualified []string
	for _, block := range fencedBlock.FindAllStringSubmatch(page, -1) {
		if block[1] == "go" {
			code = append(code, notCode.ReplaceAllString(block[2], ""))
			continue
		}
		for _, key := range quotedKey.FindAllStringSubmatch(block[2], -1) {
			d.keys[key[1]] = true
		}
	}
	for _, span := range codeSpan.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
		if shellCommand.MatchString(span[1]) {
			continue
		}
		code = append(code, span[1])
		for _, word := range selector.FindAllString(span[1], -1) {
			parts := strings.Split(word, ".")
			unqualified = append(unqualified, parts[0])
			for _, key := range parts {
				d.keys[key] = d.keys[key] || keyPath.MatchString(span[1])
			}
		}
	}
	var mentioned []*types.Package
	for _, p := range packages {
		if p.Path()+"/" == module || strings.Contains(page, "`"+strings.TrimPrefix(p.Path(), module)+"`") {
			mentioned = append(mentioned, p)
		}
	}
	for _, word := range selector.FindAllString(strings.Join(code, "\n"), -1) {
		members := strings.Split(word, ".")
		for _, p := range packages {
			if len(members) > 1 && members[0] == p.Name() && d.addObjects(members[1], p) {
				members, mentioned = members[2:], append(mentioned, p)
			}
		}
		for _, name := range members {
			d.members[name] = true
		}
	}
	// An unqualified name belongs to the packages that the page mentions, or to the only package that declares it.
	for _, name := range unqualified {
		if all := declarations(name, packages); !d.addObjects(name, mentioned...) && len(all) == 1 {
			d.objects[all[0]] = true
		}
	}
}

// addObjects adds the declarations of name in packages, and reports whether there are any.
func (d documented) addObjects(name string, packages ...*types.Package) bool {
	found := declarations(name, packages)
	for _, object := range found {
		d.objects[object] = true
	}
	return len(found) > 0
}

func declarations(name string, packages []*types.Package) (found []types.Object) {
	for _, p := range packages {
		if object := p.Scope().Lookup(name); object != nil && token.IsExported(name) {
			found = append(found, object)
		}
	}
	return found
}
