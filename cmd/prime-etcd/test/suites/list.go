package main

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"strings"
)

// list is what is left out. Its file says how it is written.
type list struct{ entries []*entry }

type entry struct {
	line       int
	reason     string
	pack, name string // patterns
	subtest    string
	used       bool
}

func parseList(text string) (*list, error) {
	l, reason := &list{}, ""
	for i, line := range strings.Split(text, "\n") {
		switch words := strings.Fields(line); {
		case len(words) == 0 || strings.HasPrefix(words[0], "#"):
		case line[0] != ' ':
			reason = line
		case reason == "" || len(words) < 2:
			return nil, fmt.Errorf("left-out.txt:%d: write a package and tests, below a reason", i+1)
		default:
			for _, word := range words[1:] {
				name, subtest, _ := strings.Cut(word, "/")
				l.entries = append(l.entries, &entry{line: i + 1, reason: reason, pack: words[0], name: name,
					subtest: subtest})
			}
		}
	}
	return l, nil
}

func matches(pattern, name string) bool {
	ok, _ := path.Match(pattern, name) // a wrong pattern matches nothing, which allUsed reports
	return ok
}

// apply tells a test what of it is left out. The first reason counts.
func (l *list) apply(t *test) {
	for _, e := range l.entries {
		if t.leftOut != "" || !matches(e.pack, t.title()) || !matches(e.name, t.name) && e.name != t.file {
			continue
		}
		if e.used = true; e.subtest == "" {
			t.leftOut = e.reason
		} else {
			t.without = append(t.without, t.name+"/"+e.subtest)
		}
	}
}

// allUsed finds entries that leave nothing out.
func (l *list) allUsed() (err error) {
	for _, e := range l.entries {
		if !e.used {
			err = errors.Join(err, fmt.Errorf("left-out.txt:%d: %s has no test %s", e.line, e.pack, e.name))
		}
	}
	return err
}

// skipExpression is for go test's -skip.
func skipExpression(subtests []string) string {
	levels := strings.NewReplacer("/", "$/^", `\*`, ".*")
	var each []string
	for _, s := range subtests {
		each = append(each, "^"+levels.Replace(regexp.QuoteMeta(s))+"$")
	}
	return strings.Join(each, "|")
}
