// Command database runs a replica of the stored clusters whose application is an app.Database in one JSON file.
//
//	database DIR FILE
package main

import (
	"context"
	"encoding/json"
	"io"
	"log"
	"os"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
)

type database struct {
	At    []byte `json:"position"`
	Lines string `json:"lines"`
}

func (d *database) Position() ([]byte, error)       { return d.At, nil }
func (d *database) Snapshot() (app.Snapshot, error) { return app.Bytes([]byte(d.Lines)), nil }
func (d *database) Clear() error                    { d.Lines = ""; return nil }

func (d *database) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.At = append([]byte(nil), position...)
	results := app.Func(func(r app.Record) []byte {
		d.Lines += string(r.Payload) + "\n"
		return nil
	}).Deliver(batch)
	return results, os.WriteFile(os.Args[2], must(json.Marshal(d)), 0o600)
}

func (d *database) Restore(from io.Reader) error {
	lines, err := io.ReadAll(from)
	d.Lines = string(lines)
	return err
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	db := new(database)
	must(0, json.Unmarshal(must(os.ReadFile(os.Args[2])), db))
	r := must(prime.Open(must(prime.LoadConfig(os.Args[1])), app.Durable(db)))
	must(0, r.Ready(context.Background()))
}
