package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/prime-etcd/test/suites/fronts"
)

func someTest(name string) *test {
	return &test{pack: &pack{suite: suite{module: etcd}, importPath: etcd.path + "/common"}, file: "a_test.go", name: name}
}

func TestOnlyWhatHasPassedAtAFrontCounts(t *testing.T) {
	const passed, served = "--- PASS: TestA (0.1s)\n", fronts.Served + "\n"
	for _, c := range []struct {
		out, fault string
		ended      error
	}{
		{served + passed, "", nil},
		{served + passed + "    --- SKIP: TestA/x (0s)\n    --- PASS: TestA/y (0s)\n", "", nil},
		{served + passed + "    --- SKIP: TestA/x (0s)\n", "skipped", nil},
		{served + "--- SKIP: TestA (0s)\n", "skipped", nil},
		{served + "--- FAIL: TestA (0s)\n", "failed", nil},
		{served + passed, "leak", errors.New("leak")},
		{served + "PASS\n", "not run", nil},
		{passed, "no front", nil},
	} {
		one := someTest("TestA")
		one.judge(c.out, c.ended)
		if err := report(io.Discard, []*test{one}); (err == nil) != (c.fault == "") || !strings.Contains(one.fault, c.fault) {
			t.Errorf("%q: %q, %v; want %q", c.out, one.fault, err, c.fault)
		}
	}
}

func TestList(t *testing.T) {
	if text, err := os.ReadFile("testdata/left-out.txt"); err != nil {
		t.Error(err)
	} else if _, err := parseList(string(text)); err != nil {
		t.Error(err)
	}
	l, err := parseList("# a note\nwhy\n  etcd/common TestA* TestB/x.*/y\n  etcd/other a_test.go\n")
	if err != nil {
		t.Fatal(err)
	}
	a, b := someTest("TestAb"), someTest("TestB")
	l.apply(a)
	l.apply(b)
	if a.leftOut != "why" || b.leftOut != "" || skipExpression(b.without) != `^TestB$/^x\..*$/^y$` {
		t.Errorf("%+v, %+v", *a, *b)
	}
	if err := l.allUsed(); err == nil || !strings.Contains(err.Error(), ":4: etcd/other") {
		t.Error(err)
	}
}

func TestAdapterTakesThePlaceOfFunctionsWithItsNames(t *testing.T) {
	theirs, ours := filepath.Join(t.TempDir(), "theirs.go"), filepath.Join(t.TempDir(), "ours.go")
	err := errors.Join(os.WriteFile(theirs, []byte("package p; func (m *M) Go() {}; func Go() {}; func F() {}"), 0o644),
		os.WriteFile(ours, []byte("package p; func (*M) Go() {}; func F() {}"), 0o644), adapt(filepath.Dir(theirs), ours))
	if text, _ := os.ReadFile(theirs); err != nil ||
		string(text) != "package p; func (m *M) _() {}; func Go() {}; func _() {}" {
		t.Errorf("%s, %v", text, err)
	}
}
