package main

import (
	"encoding/hex"
	"maps"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/app"
)

// These limits bound the state. They determine results, so all replicas must have the same values.
const (
	maxLocks = 256
	maxTTL   = time.Hour
)

// Names are ASCII, because JSON would alter a name that is not UTF-8.
var validName = regexp.MustCompile(`^[A-Za-z0-9_./-]{1,128}$`)

// request is a parsed payload.
type request struct {
	verb, name string
	token      uint64
	ttl        time.Duration
}

// parse accepts "acquire NAME TTL", "renew NAME TOKEN TTL", "release NAME TOKEN" and "get NAME".
func parse(payload []byte) (request, bool) {
	words := strings.SplitN(string(payload), " ", 5)
	if len(words) < 2 || !validName.MatchString(words[1]) {
		return request{}, false
	}
	q := request{verb: words[0], name: words[1]}
	var tokenErr, ttlErr error
	switch args := words[2:]; {
	case q.verb == "get" && len(args) == 0:
		return q, true
	case q.verb == "release" && len(args) == 1:
		q.token, tokenErr = strconv.ParseUint(args[0], 10, 64)
		return q, tokenErr == nil
	case q.verb == "acquire" && len(args) == 1:
		q.ttl, ttlErr = time.ParseDuration(args[0])
	case q.verb == "renew" && len(args) == 2:
		q.token, tokenErr = strconv.ParseUint(args[0], 10, 64)
		q.ttl, ttlErr = time.ParseDuration(args[1])
	default:
		return request{}, false
	}
	return q, tokenErr == nil && ttlErr == nil && q.ttl > 0 && q.ttl <= maxTTL
}

// lease is the state of a lock that is held.
type lease struct {
	Owner   string    `json:"owner,omitzero"`   // the client's public key, in hexadecimal
	Token   uint64    `json:"token,omitzero"`   // the fencing token: greater than that of every earlier lease
	Expires time.Time `json:"expires,omitzero"` // agreed time
}

// reply is the result of a request. The statuses are listed in README.md.
type reply struct {
	Status string `json:"status"`
	lease
}

// table is the whole replicated state.
type table struct {
	Leases    map[string]lease
	LastToken uint64 // shared by all locks, so tokens keep rising after a lease is removed
}

// execute applies one update. Bad input gets a reply, because an error would stop every replica.
func (t *table) execute(r app.Record) reply {
	q, ok := parse(r.Payload)
	if !ok {
		return reply{Status: "invalid"}
	}
	if q.verb == "get" { // a client may submit its query as an update, which must then have no effect either
		return t.get(q.name)
	}
	now := time.Unix(0, r.Time).UTC() // the replicas' clocks and time zones may differ
	maps.DeleteFunc(t.Leases, func(_ string, l lease) bool { return !now.Before(l.Expires) })

	client := hex.EncodeToString(r.Client[:])
	if q.verb == "acquire" {
		return t.acquire(q.name, client, now.Add(q.ttl))
	}
	l, held := t.Leases[q.name]
	if !held || l.Owner != client || l.Token != q.token {
		return reply{Status: "not-holder"}
	}
	if q.verb == "release" {
		delete(t.Leases, q.name)
		return reply{Status: "ok"}
	}
	if expires := now.Add(q.ttl); expires.After(l.Expires) { // a delayed renewal must not shorten the lease
		l.Expires = expires
		t.Leases[q.name] = l
	}
	return reply{"ok", l}
}

// acquire grants a free lock with a new fencing token.
func (t *table) acquire(name, client string, expires time.Time) reply {
	switch l, held := t.Leases[name]; {
	case held && l.Owner == client: // a client whose result was lost gets its token again
		return reply{"ok", l}
	case held:
		return reply{"busy", l}
	case len(t.Leases) >= maxLocks:
		return reply{Status: "full"}
	}
	t.LastToken++
	t.Leases[name] = lease{Owner: client, Token: t.LastToken, Expires: expires}
	return reply{"ok", t.Leases[name]}
}

// get reads a lock. A query has no agreed time, so it shows an expired lease until the next write removes that lease.
func (t *table) get(name string) reply {
	if l, held := t.Leases[name]; held {
		return reply{"held", l}
	}
	return reply{Status: "free"}
}
