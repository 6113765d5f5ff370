package config

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/sys/address"
)

// ownReplicaSettings are the settings of a [[replica]] in a program's own copy of cluster.toml.
var ownReplicaSettings = append(slices.Clone(replicaSettings), setting[Replica]{"", "local_clients", false, "",
	func(r *Replica) value { return text{&r.LocalAddress, nil} }})

// A comment after the value of clients can name a second address. Programs write the second form after a move.
//
//	clients = "127.0.0.1:7103" # local address; replicas need "r2:7101"
//	clients = "r2:7101" # replicas need "r2:7101"; also try "old:7101"
var (
	clientsValue = regexp.MustCompile(`\bclients["']?\s*=\s*["']+([^"']*)`)
	// addressComment also matches a comment that is damaged, wrapped or on the wrong line, but not ordinary prose.
	addressComment = regexp.MustCompile(`(?i)local\W+address(\W+replicas?\b|\s*[;,].*["'“‘]\S*:\d)|` +
		`(replicas?\W+needs?|also\W+try)(\W+\S*:\d|\s*["'“‘])`)
	commentPart = regexp.MustCompile(`(?i)(replicas\s+need|also\s+try)[\s:"'“”‘’]*([^\s"'“”‘’;,()]*)(\s+\w)?`)
)

// readLocalAddresses checks local_clients, and reads the second addresses in the comments of a file. Unless
// strict is set, a comment that it cannot read is no problem.
func (d *document) readLocalAddresses(replicas []Replica, text []byte, strict bool) {
	given := slices.Clone(replicas)
	for i, r := range given {
		if r.LocalAddress != "" {
			d.blame(checkLocal(r.LocalAddress), dotted(element("replica", i+1), "local_clients"))
		}
	}
	for n, line := range strings.Split(string(text), "\n") {
		setting, comment, _ := strings.Cut(line, "#") // no valid value contains #
		if comment == "" {
			continue // as for each of thousands of keys
		}
		values := clientsValue.FindAllStringSubmatch(setting, -1)
		if !addressComment.MatchString(comment) || values == nil && clientsValue.MatchString(comment) {
			continue // prose, or a setting that is commented out
		}
		at := slices.IndexFunc(given, func(r Replica) bool { return len(values) == 1 && r.ClientAddress == values[0][1] })
		if (at < 0 || !replicas[at].readComment(comment)) && strict && len(d.problems) < maxProblems {
			d.problems = append(d.problems, &Problem{File: d.file, Line: n + 1,
				What:   "cannot read this comment about a forwarded port",
				Remedy: "remove it; set clients to the address that the cluster announces, and local_clients to yours"})
		}
	}
}

func checkLocal(s string) *Problem { return cmp.Or(text{p: &s}.check(), faulty(address.Check(s))) }

// readComment takes the addresses from the comment after r's clients, and reports whether all are valid.
func (r *Replica) readComment(comment string) bool {
	parts := commentPart.FindAllStringSubmatch(comment, -1)
	for _, part := range parts {
		switch address := part[2]; {
		case checkLocal(address) != nil, part[3] != "": // words after an address without quotes make it prose
			return false
		case address == r.ClientAddress:
		case strings.EqualFold(part[1][:4], "also"):
			r.FormerAddress = address
		default:
			r.LocalAddress, r.ClientAddress = cmp.Or(r.LocalAddress, r.ClientAddress), address
		}
	}
	return len(parts) > 0
}
