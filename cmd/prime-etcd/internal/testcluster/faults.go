package testcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/lab/scenario"
	"github.com/primebft/prime/internal/rpc/control"
)

// Lie makes a replica misbehave until it is told otherwise or started again. The attack is as prime lab names it, such
// as "wrong-votes+flood". It needs Options.Puppets, as Partition and Heal do.
func (c *Cluster) Lie(ctx context.Context, id int, attack string) error {
	return c.obeyed.tell(ctx, c.Replica(id), scenario.Attack, scenario.AttackArguments([]int{id}, attack))
}

// Partition cuts a replica off from the others. Fronts still reach it, and it answers with what it had.
func (c *Cluster) Partition(ctx context.Context, id int) error { return c.relink(ctx, id, "down") }

// Heal ends a Partition.
func (c *Cluster) Heal(ctx context.Context, id int) error { return c.relink(ctx, id, "up") }

// relink sets the links between one replica and the others, both ways.
func (c *Cluster) relink(ctx context.Context, id int, how string) error {
	var others []string
	for _, r := range c.Replicas {
		if r.ID == id {
			continue
		}
		others = append(others, strconv.Itoa(r.ID))
		if !r.Running() {
			continue
		}
		if err := c.obeyed.tell(ctx, r, scenario.Link, fmt.Sprint(id, " ", how)); err != nil {
			return err
		}
	}
	return c.obeyed.tell(ctx, c.Replica(id), scenario.Link, strings.Join(others, ",")+" "+how)
}

// Status is what prime status says of a replica.
func (c *Cluster) Status(ctx context.Context, id int) (s prime.Status, err error) {
	conn, err := control.Dial(ctx, c.Replica(id).Folder)
	if err != nil {
		return s, err
	}
	defer conn.Close()
	text, err := conn.Status(ctx)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	return s, err
}

// commands are those that replicas have been told and have not answered.
type commands struct {
	last    atomic.Int64
	waiting sync.Map // a channel for the problem, by the command's number
}

// tell returns when the replica has carried a command out.
func (c *commands) tell(ctx context.Context, r Process, verb scenario.Verb, rest string) error {
	command, done := scenario.Command{Number: int(c.last.Add(1)), Verb: verb, Rest: rest}, make(chan string, 1)
	c.waiting.Store(command.Number, done)
	defer c.waiting.Delete(command.Number)
	if err := r.Tell(command.String()); err != nil {
		return err
	}
	select {
	case problem := <-done:
		if problem != "" {
			return fmt.Errorf("%s: %s %s: %s", r.Name(), verb, rest, problem)
		}
		return nil
	case <-r.Ended():
		return fmt.Errorf("%s has ended: %s", r.Name(), r.LastWords())
	case <-ctx.Done():
		return fmt.Errorf("%s: %s %s: %w", r.Name(), verb, rest, ctx.Err())
	}
}

// heard is given what replicas note.
func (c *commands) heard(line []byte) {
	if note, err := scenario.ParseNote(line); err == nil && note.Kind == scenario.Done {
		if done, ok := c.waiting.LoadAndDelete(note.Number); ok {
			done.(chan string) <- note.Problem
		}
	}
}
