package main

import (
	"encoding/hex"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/primebft/prime/app"
)

// These limits determine results, so all replicas must have the same values.
const (
	maxLocks = 1 << 16  // with maxNote, bounds the state at about 2 GiB
	maxNote  = 32 << 10 // bytes, after escaping for JSON
	maxTTL   = time.Hour
	maxSweep = 8 // expired leases that one write removes
)

var validName = regexp.MustCompile(`^[A-Za-z0-9_./-]{1,128}$`)

// request is a parsed payload.
type request struct {
	verb, name, note string
	token            uint64
	ttl              time.Duration
}

// parse accepts "acquire NAME TTL [NOTE]", "renew NAME TOKEN TTL", "release NAME TOKEN" and "get NAME".
func parse(payload []byte) (q request, ok bool) {
	words := append(strings.SplitN(string(payload), " ", 4), "", "", "") // missing words are empty
	q.verb, q.name = words[0], words[1]
	q.token, _ = strconv.ParseUint(words[2], 10, 64) // a malformed token or TTL is 0, which is invalid
	switch q.verb {
	case "get":
		ok = words[2] == "" && words[3] == ""
	case "release":
		ok = q.token > 0 && words[3] == ""
	case "renew":
		q.ttl, _ = time.ParseDuration(words[3])
		ok = q.token > 0 && q.ttl > 0
	case "acquire":
		q.ttl, _ = time.ParseDuration(words[2])
		q.note = words[3]
		ok = q.ttl > 0 && utf8.ValidString(q.note) && len(encode(q.note)) <= maxNote+len(`""`)
	}
	return q, ok && q.ttl <= maxTTL && validName.MatchString(q.name)
}

// encode returns the JSON form of a value. That cannot fail for the types of this program.
func encode(value any) []byte {
	b, _ := json.Marshal(value)
	return b
}

// lease is the state of a lock that is held.
type lease struct {
	Owner   string    `json:"owner,omitzero"`   // the client's public key, in hexadecimal
	Token   uint64    `json:"token,omitzero"`   // the fencing token: greater than that of every earlier lease
	Expires time.Time `json:"expires,omitzero"` // agreed time
	Note    string    `json:"note,omitzero"`    // the holder's text, such as its address
}

// reply is the result of a request. The statuses are listed in README.md.
type reply struct {
	Status string `json:"status"`
	lease
}

// execute applies one update. Bad input gets a reply, because an error would stop every replica.
func (t *table) execute(r app.Record) reply {
	q, ok := parse(r.Payload)
	if !ok {
		return reply{Status: "invalid"}
	}
	t.Now = time.Unix(0, r.Time).UTC() // the replicas' clocks and time zones may differ
	if q.verb == "get" {
		return t.get(q.name)
	}
	t.sweep()
	l, client, expires := t.get(q.name), hex.EncodeToString(r.Client[:]), t.Now.Add(q.ttl)
	switch {
	case q.verb == "acquire" && l.Status == "free" && t.Locks >= maxLocks: // the sweep found no expired lease
		return reply{Status: "full"}
	case q.verb == "acquire" && l.Status == "free":
		t.LastToken++
		l.lease = lease{client, t.LastToken, expires, q.note}
		t.put(q.name, l.lease)
	case q.verb == "acquire" && l.Owner != client:
		return reply{"busy", l.lease}
	case q.verb == "acquire": // a holder whose result was lost gets its token again
	case l.Owner != client || l.Token != q.token:
		return reply{Status: "not-holder"}
	case q.verb == "release":
		t.remove(q.name)
		return reply{Status: "ok"}
	case expires.After(l.Expires): // a delayed renewal must not shorten the lease
		l.Expires = expires
		t.put(q.name, l.lease)
	}
	return reply{"ok", l.lease}
}

// get reads a lock. It is an update and not a query, because only an update has an agreed time to judge expiry by.
func (t *table) get(name string) reply {
	var l lease
	if t.read(lockPrefix+name, &l) && t.Now.Before(l.Expires) {
		return reply{"held", l}
	}
	return reply{Status: "free"}
}
