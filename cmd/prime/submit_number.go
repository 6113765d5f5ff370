package main

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// updateNumber names an update of a replica's own client, so that it can be submitted again. Each replica has a client
// of its own: under the same number, another one submits another update.
type updateNumber struct {
	seq     uint64 // 0: none yet
	replica int    // that gave the number; 0 if that is not known
}

// String is the number as --number takes it.
func (n updateNumber) String() string {
	if n.replica == 0 || n.seq == 0 {
		return strconv.FormatUint(n.seq, 10)
	}
	return fmt.Sprintf("%d@r%d", n.seq, n.replica)
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *updateNumber) UnmarshalText(text []byte) error {
	seq, replica, named := strings.Cut(string(text), "@")
	var errs [2]error
	n.seq, errs[0] = strconv.ParseUint(seq, 10, 64)
	if named {
		n.replica, errs[1] = strconv.Atoi(strings.TrimPrefix(replica, "r"))
	}
	if errors.Join(errs[:]...) != nil || named && n.replica < 1 {
		return fmt.Errorf(
			"%q is not an update number; use the number that prime submit printed, such as 7@r1, or 0 for a new update", text)
	}
	return nil
}

// belongs refuses a number that another replica has given. Of a number alone nobody can tell whose it is.
func (c *submitCmd) belongs(g *globals, replica int) error {
	switch {
	case c.repeated() == 0 || c.Number.replica == replica:
		return nil
	case c.Number.replica == 0:
		fmt.Fprintf(g.err, "prime: update %d is deduplicated only if r%d assigned that number, and is a new update "+
			"otherwise; write %d@rI, where rI assigned the number, so that other replicas reject it\n",
			c.Number.seq, replica, c.Number.seq)
		return nil
	}
	return usageError(fmt.Errorf("--number: r%d assigned this number, but this is r%d, where it would be a new update, "+
		"so nothing was submitted; resubmit at r%d, or look for the update in the stream with prime watch before you "+
		"submit it with --number 0",
		c.Number.replica, replica, c.Number.replica))
}
