package settings

import (
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
)

// listKind determines what a repeated flag means. etcd uses the last value of every flag, but prime-etcd has always
// joined lists. So a list is refused if the two readings differ in security.
type listKind int

const (
	noList     listKind = iota // the last value applies
	plainList                  // the values are joined
	allowList                  // each item admits more clients
	listenList                 // each item opens a port
)

// items returns the items of a list that are not blank.
func (g given) items() (items []string) {
	for item := range strings.SplitSeq(g.value, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// mergeRepeated returns each setting once, at the place of its last occurrence.
func (r *Result) mergeRepeated(all []given) (merged []given, problems []error) {
	for i, last := range all {
		if slices.ContainsFunc(all[i+1:], func(g given) bool { return g.Flag == last.Flag }) {
			continue
		}
		var earlier []string
		for _, g := range all[:i] {
			if g.Flag == last.Flag && g.value != last.value && g.value != "" {
				earlier = append(earlier, g.value)
			}
		}
		switch {
		case earlier == nil:
		case last.Flag == configFile:
			problems = append(problems, fmt.Errorf("%s: is repeated, but only one file is read; merge the files",
				last.source))
		case last.list == noList:
			r.Warnings = append(r.Warnings, last.source+" is set more than once; only the last value applies")
		default:
			joined := newGiven(last.Setting, strings.Join(append(earlier, last.value), ","), last.source)
			if slices.ContainsFunc(joined.items(), last.isWeakenedBy) {
				problems = append(problems, fmt.Errorf("%s: is repeated, and the earlier values would allow more than "+
					"the last; remove them, or list all values with commas: --%s=%s", last.source, last.Flag,
					strings.Join(joined.items(), ",")))
			}
			last = joined
		}
		merged = append(merged, last)
	}
	return merged, problems
}

// isWeakenedBy reports whether adding an item to the list could admit a client that the list keeps out.
func (g given) isWeakenedBy(item string) bool {
	if g.list == plainList || slices.Contains(g.items(), item) {
		return false
	}
	u, err := url.Parse(item)
	if g.list == allowList || err != nil {
		return true
	}
	local := strings.HasPrefix(u.Scheme, "unix") || u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	return !local || !slices.ContainsFunc(g.items(), func(listed string) bool {
		return strings.HasPrefix(listed, u.Scheme+":") || strings.HasPrefix(listed, "http:")
	})
}
