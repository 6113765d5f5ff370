package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/delivery"
)

// watchCmd is prime watch.
type watchCmd struct {
	Dir   string `required:"" placeholder:"DIR" help:"Directory of a running replica."`
	From  uint64 `placeholder:"ORDINAL" help:"First ordinal to print. Default: only new records."`
	Count uint64 `placeholder:"N" help:"Exit after this many records, including no-ops. Default: no limit."`
	JSON  bool   `name:"json" help:"Print one JSON object per record, with the payload in base64."`
}

// Help is shown below the flags.
func (*watchCmd) Help() string {
	return `Prints the ordered stream, one record per line: epoch, ordinal, index, total, origin, client, seq, payload.
A no-op has the origin - and an all-zero client. A payload is quoted if it is empty or has non-printable characters.

Example:
  prime watch --dir demo/r1
  prime watch --dir demo/r1 --from 1 --count 10 --json`
}

// errEnough ends a watch that has seen what it wanted.
var errEnough = errors.New("enough")

// dialTimeout is how long a running replica may take to answer.
const dialTimeout = 5 * time.Second

// Run watches.
func (c *watchCmd) Run(g *globals) error {
	client, err := dial(g.ctx, c.Dir, dialTimeout)
	if err != nil {
		return err
	}
	defer client.Close()
	defer notifyBrokenPipe()()
	out := bufio.NewWriterSize(g.out, 64<<10)
	var line []byte
	seen := uint64(0)
	err = client.Watch(g.ctx, c.From, func(records []app.Record) error {
		for i := range records {
			line = c.format(line[:0], &records[i])
			if _, err := out.Write(line); err != nil {
				return err
			}
			if seen++; seen == c.Count {
				return errors.Join(errEnough, out.Flush())
			}
		}
		return out.Flush()
	})
	switch {
	case errors.Is(err, syscall.EPIPE), errors.Is(err, io.ErrClosedPipe): // whoever read has seen what it wanted
		return nil
	case g.ctx.Err() != nil && seen < c.Count:
		return errors.Join(out.Flush(), fmt.Errorf("interrupted after %d of %d records; continue with --from, or omit "+
			"--count to watch until interrupted", seen, c.Count))
	case errors.Is(err, errEnough), g.ctx.Err() != nil:
		return out.Flush()
	}
	return err
}

// format appends the line of a record.
func (c *watchCmd) format(b []byte, r *app.Record) []byte {
	if c.JSON {
		return delivery.AppendText(b, r)
	}
	origin := "-"
	if !r.NoOp() {
		origin = "r" + strconv.Itoa(r.Origin)
	}
	b = fmt.Appendf(b, "%d %d %d %d %s %x %d ", r.Epoch, r.Ordinal, r.Index, r.Total, origin, r.Client, r.Seq)
	if plain(r.Payload) {
		b = append(b, r.Payload...)
	} else {
		b = strconv.AppendQuote(b, string(r.Payload))
	}
	return append(b, '\n')
}

// plain reports whether a payload can be shown as it is: it has only characters that print, and cannot be taken for a quoted one.
func plain(payload []byte) bool {
	if len(payload) == 0 || payload[0] == '"' {
		return false
	}
	for len(payload) > 0 {
		r, size := utf8.DecodeRune(payload)
		if r == utf8.RuneError && size <= 1 || !unicode.IsPrint(r) {
			return false
		}
		payload = payload[size:]
	}
	return true
}
