package sqlite

import (
	"strings"
	"time"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

var errTimeZone = refuse("the modifier 'localtime' or 'utc'", "depends on the replica's time zone",
	"remove it: the date functions use UTC")

func readsTimeZone(modifier string) bool {
	return strings.EqualFold(modifier, "localtime") || strings.EqualFold(modifier, "utc")
}

// checkTimeZone finds such a modifier in the text of a migration. onCall would find it only when a default or a trigger
// is used. A table's name and columns can look like a call, so the authorizer must have seen a date function, which
// release 1.9.0 has always refused.
func (c *conn) checkTimeZone(sql string) error {
	if !c.sawTimeFunction {
		return nil
	}
	var calls []string // the word before each open parenthesis
	previous := ""
	for token := range tokens(sql) {
		switch {
		case token == "(":
			calls = append(calls, strings.ToLower(previous))
		case len(calls) == 0:
		case token == ")":
			calls = calls[:len(calls)-1]
		case previous != "," || token[0] != '\'': // not a literal after the first argument
		case timeFunctions[calls[len(calls)-1]] && readsTimeZone(strings.Trim(token, "'")):
			return errTimeZone
		}
		previous = token
	}
	return nil
}

// unixEpoch is 1970-01-01, in milliseconds since the start of the Julian period.
const unixEpoch = 210_866_760_000_000

// onCurrentTime gives the date functions the agreed timestamp of the current record, or of the last one in a query.
func onCurrentTime(_ *libc.TLS, handle, out uintptr) int32 {
	found, _ := fileSystems.Load(handle)
	*cStruct[int64](out) = unixEpoch + found.(*fileSystem).now/int64(time.Millisecond)
	return lib.SQLITE_OK
}
