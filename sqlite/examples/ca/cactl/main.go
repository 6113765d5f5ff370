// Command cactl is the client of the certificate authority, for owners and for issuers.
package main

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"strings"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/sqlite/examples/ca"
)

const usage = `usage: cactl [-cluster FILE] [-key FILE] COMMAND

for an owner:
  request ROOT_CERT KEY NAME LIFETIME  print a new certificate for the key in the file KEY, which may be created
  list                                 show your certificates
  revoke ID [REASON]                   revoke one; REASON is key-compromise, superseded or retired
  watch [SEQ]                          print your events after SEQ, and wait for more
for an issuer:
  root ROOT_KEY DOMAIN                 print a root certificate for the key in ROOT_KEY, which may be created
  sign ROOT_CERT ROOT_KEY              sign requests as they arrive
  crl ROOT_CERT ROOT_KEY               print a revocation list`

func main() {
	log.SetFlags(0)
	cluster := flag.String("cluster", "cluster.toml", "your copy of the cluster's configuration")
	key := flag.String("key", "client.key", "your client key")
	flag.Usage = func() { log.Print(usage) }
	flag.Parse()
	if flag.NArg() == 0 {
		log.Fatal(usage)
	}
	cfg, err := client.Load(*cluster, *key)
	if err == nil {
		err = run(context.Background(), cfg, flag.Args(), os.Stdout)
	}
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, cfg client.Config, args []string, out io.Writer) error {
	command, args := args[0], args[1:]
	self := hex.EncodeToString(cfg.Key.Public().(ed25519.PublicKey))
	if command == "root" && len(args) == 2 { // needs no cluster
		return createRoot(self, args[0], args[1], out)
	}
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer conn.Close()
	switch c := (ctl{conn, out}); {
	case command == "request" && len(args) == 4:
		return c.request(ctx, args[0], args[1], args[2], args[3])
	case command == "list" && len(args) == 0:
		return c.list(ctx)
	case command == "revoke" && (len(args) == 1 || len(args) == 2):
		_, err := c.update(ctx, "revoke %s", strings.Join(args, " "))
		return err
	case command == "watch" && len(args) <= 1:
		return c.watch(ctx, append(args, "0")[0])
	case (command == "sign" || command == "crl") && len(args) == 2:
		i, err := loadIssuer(c, self, args[0], args[1])
		if err != nil {
			return err
		}
		if command == "crl" {
			return i.printCRL(ctx)
		}
		return i.serve(ctx)
	}
	return errors.New(usage)
}

type ctl struct {
	conn *client.Client
	out  io.Writer
}

func decode(value []byte, err error) (r ca.Reply, _ error) {
	if err == nil {
		err = json.Unmarshal(value, &r)
	}
	if r.Error != "" {
		err = errors.New("refused: " + r.Error)
	}
	return r, err
}

func (c ctl) update(ctx context.Context, format string, args ...any) (ca.Reply, error) {
	result, err := c.conn.Submit(ctx, fmt.Appendf(nil, format, args...))
	return decode(result.Value, err)
}

func (c ctl) query(ctx context.Context, format string, args ...any) (ca.Reply, error) {
	answer, err := c.conn.Query(ctx, fmt.Appendf(nil, format, args...))
	return decode(answer.Value, err)
}

// follow passes the answer of a query to handle, and again after each ordinal, until handle is done or fails. The
// query's argument is a cursor, which handle may advance.
func (c ctl) follow(ctx context.Context, name string, after *int64, handle func(ca.Reply) (done bool, _ error)) error {
	payload := func() []byte { return fmt.Append(nil, name, " ", *after) }
	answer, err := c.conn.Query(ctx, payload())
	for {
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil { // the cluster is idle or unavailable
			answer, err = c.conn.Query(ctx, payload())
			continue
		}
		r, failure := decode(answer.Value, err)
		if failure != nil {
			return failure
		}
		if done, err := handle(r); done || err != nil {
			return err
		}
		answer, err = c.conn.QueryAfter(ctx, answer.Ordinal, payload())
	}
}
