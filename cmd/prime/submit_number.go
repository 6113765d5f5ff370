package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"

	"github.com/primebft/prime/config"
)

// updateNumber names an update, so that it can be submitted again. Under another client's key, the same sequence number
// is another update. Each replica has a client of its own.
type updateNumber struct {
	seq     uint64 // 0: none yet
	replica int    // whose own client gave the number; 0 if none did, or that is not known
	key     string // the fingerprint of the client's key; empty if it is not known
}

// fingerprint returns the first eight digits of a public key.
func fingerprint(public []byte) string { return fmt.Sprintf("%.4x", public) }

// String is the number as --number takes it.
func (n updateNumber) String() string {
	switch {
	case n.seq == 0 || n.replica == 0 && n.key == "":
		return strconv.FormatUint(n.seq, 10)
	case n.replica == 0:
		return fmt.Sprintf("%d@key-%s", n.seq, n.key)
	case n.key == "":
		return fmt.Sprintf("%d@r%d", n.seq, n.replica)
	}
	return fmt.Sprintf("%d@r%d-%s", n.seq, n.replica, n.key)
}

var numberText = regexp.MustCompile(`^(\d+)(?:@r?([1-9]\d?)(?:-([0-9a-f]{8}))?|@key-([0-9a-f]{8}))?$`)

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *updateNumber) UnmarshalText(text []byte) (err error) {
	parts := numberText.FindStringSubmatch(string(text))
	if parts != nil {
		n.replica, _ = strconv.Atoi(parts[2]) // 0 if it is empty
		n.key = parts[3] + parts[4]
		n.seq, err = strconv.ParseUint(parts[1], 10, 64)
	}
	if parts == nil || err != nil {
		return fmt.Errorf("%q is not an update number; use the whole number that prime submit printed, such as "+
			"7@key-1a2b3c4d, or 0 for a new update", text)
	}
	return nil
}

// number returns the number of an update of the command's client.
func (c *submitCmd) number(seq uint64) updateNumber {
	return updateNumber{seq, c.client.replica, c.client.key}
}

// useKey makes a key the command's client, and refuses a number of another one.
func (c *submitCmd) useKey(public []byte) error {
	c.client = updateNumber{key: fingerprint(public)}
	if c.repeated() == 0 || c.Number.key == "" || c.Number.key == c.client.key {
		return nil
	}
	return c.otherClient(c.Key + " has another one")
}

// useReplica makes a replica's own client the command's, and refuses a number of another client. An ID alone does not
// show that, because a replacement or a renumbering gives it to another replica.
func (c *submitCmd) useReplica(g *globals, replica int) error {
	c.client = updateNumber{replica: replica}
	if cfg, err := config.Load(c.Dir); err == nil { // an embedded replica may have no files
		self, _ := cfg.Cluster.Replica(cfg.Node.ID)
		c.client.key = fingerprint(self.Permanent())
	}
	switch n := cmp.Or(c.Number, new(updateNumber)); {
	case n.seq == 0, n.key != "" && n.key == c.client.key:
	case n.key != "" && (c.client.key != "" || n.replica == 0):
		return c.otherClient(fmt.Sprintf("r%d has another one", replica))
	case n.replica == 0:
		fmt.Fprintf(g.err, "prime: update %d is deduplicated only if r%d assigned that number, and is a new update "+
			"otherwise; write %d@rI, where rI assigned the number, so that other replicas reject it\n", n.seq, replica, n.seq)
	case n.replica != replica:
		return usageError(fmt.Errorf("--number: r%d assigned this number, but this is r%d, where it would be a new "+
			"update, so nothing was submitted; resubmit at r%[1]d, or %[3]s", n.replica, replica, lookInStream))
	}
	return nil
}

const lookInStream = "look for the update in the stream with prime watch before you submit it with --number 0"

// otherClient is the error for a number whose fingerprint is not that of the command's client.
func (c *submitCmd) otherClient(why string) error {
	owner, remedy := "the key", "resubmit with that key"
	if c.Number.replica != 0 {
		owner, remedy = fmt.Sprintf("r%d with the identity key", c.Number.replica), "resubmit at that replica"
	}
	return usageError(fmt.Errorf("--number: it belongs to %s %s..., but %s, under which it would be a new update, so "+
		"nothing was submitted; %s, or %s", owner, c.Number.key, why, remedy, lookInStream))
}
