package build

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

// TestRevision: a program knows the revision of the Prime in it however it was built.
func TestRevision(t *testing.T) {
	t.Parallel()
	const hash = "0123456789abcdef0123456789abcdef01234567"
	prime := func(version, sum string) debug.Module { return debug.Module{Path: module, Version: version, Sum: sum} }
	other := debug.Module{Path: "example.org/plant", Version: "(devel)"}
	for name, c := range map[string]struct {
		main debug.Module
		dep  *debug.Module
		vcs  string
		flag string
		want string
	}{
		"a clone":                    {main: prime("(devel)", ""), vcs: hash, want: hash},
		"a clone with a tag":         {main: prime("v0.2.0", ""), vcs: hash, want: hash},
		"the linker's flag":          {main: prime("(devel)", ""), vcs: hash, flag: "abc", want: "abc"},
		"go install of a tag":        {main: prime("v0.2.0", "h1:x="), want: "v0.2.0"},
		"go install of a revision":   {main: prime("v0.0.0-20261218145403-ea8039abcdef", ""), want: "ea8039abcdef"},
		"of one after a tag":         {main: prime("v0.2.1-0.20261218145403-ea8039abcdef", ""), want: "ea8039abcdef"},
		"without version control":    {main: prime("(devel)", ""), want: "unknown"},
		"in a program with its own":  {main: other, dep: new(prime("v0.3.0", "h1:x=")), vcs: hash, want: "v0.3.0"},
		"a copy, in another program": {main: other, dep: new(prime("(devel)", "")), vcs: hash, want: "unknown"},
	} {
		info := debug.BuildInfo{Main: c.main, Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: c.vcs}}}
		if c.dep != nil {
			info.Deps = append(info.Deps, c.dep)
		}
		if i := describe(&info, c.flag, false); i.Revision != c.want || i.Version != Version {
			t.Errorf("%s: %+v, want revision %s", name, i, c.want)
		}
	}
	if i := describe(nil, "", false); i.Revision != "unknown" || i.String() != Version {
		t.Errorf("without a record: %+v, %s", i, i)
	}
	if i := (Info{"2.0.0", hash, true}); i.String() != "2.0.0+0123456789ab.modified" {
		t.Errorf("operators read %s", i)
	}
}

// TestChangelog: the newest heading of the changelog names this version.
func TestChangelog(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	newest := regexp.MustCompile(`(?m)^## (.*)$`).FindSubmatch(text)
	if newest == nil || !regexp.MustCompile(`^`+regexp.QuoteMeta(Version)+`\b`).Match(newest[1]) {
		t.Errorf("the newest heading of the changelog is %q, and this is version %s", newest, Version)
	}
}
