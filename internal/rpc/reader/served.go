package reader

import (
	"bufio"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/internal/sys/quota"
	"github.com/primebft/prime/internal/sys/stall"
)

// served is one connection of a reader, at a replica. It holds one answer for each topic at most, and no queue: a
// reader that does not read holds up nobody but itself.
type served struct {
	server *Server
	conn   net.Conn
	key    [32]byte
	party  quota.Party
	member bool   // the reader is a replica
	id     int    // of that replica
	keeper Keeper // nil: the connection ends with the epoch

	alive context.Context // of the connection
	end   context.CancelFunc
	life  context.Context // of the session; it ends before alive if the replica leaves its epoch
	leave context.CancelFunc

	writing iolock.Mutex
	workers sync.WaitGroup
	open    [2]open         // for digests, and for records
	agent   *transfer.Agent // nil until a checkpoint is asked for
}

// open is the question of a topic whose answer waits for the stream. A later one takes its place.
type open struct {
	next   chan asked // has room for one; nil until the first
	cancel context.CancelFunc
}

type asked struct {
	follower.Question
	ctx context.Context
}

// serve answers until the connection ends, the reader breaks a rule, or both sides have sent Leave, which it reports.
func (c *served) serve(in *bufio.Reader) (left bool) {
	defer c.workers.Wait()
	c.workers.Add(1)
	context.AfterFunc(c.life, func() {
		defer c.workers.Done()
		c.writeWhile(c.alive, leaveFrame())
	})
	for c.conn.SetReadDeadline(time.Now().Add(silence)) == nil {
		body, err := readFrame(in, maxQuestion, nil)
		if err != nil || !c.server.questions.Wait(c.alive.Done(), c.party, 1+len(body)/questionBytes) {
			break
		}
		leaving := c.life.Err() != nil // the reader's last questions are dropped
		if c.alive.Err() != nil || (!leaving && c.take(body) != nil) {
			break
		}
		if leaving && string(body) == leave {
			return true
		}
	}
	c.end()
	return false
}

func (c *served) take(body []byte) error {
	if follower.Topic(body[0]) == follower.Blocks {
		c.transfer().Deliver(c.life, 1, body[1:])
		return nil
	}
	q, err := follower.ParseQuestion(body)
	if err != nil {
		return err
	}
	a, known := follower.Answer{Topic: q.Topic, Number: q.Number}, false
	switch q.Topic {
	case follower.Marks:
		a.Mark, known = c.server.replica.Mark()
	case follower.Checkpoints:
		a.Checkpoint, known = c.server.replica.Checkpoint()
	default:
		c.replace(&c.open[q.Topic-follower.Digests], q)
	}
	if known {
		c.write(appendFrame(nil, a.Append))
	}
	return nil
}

// replace makes a question the open one of its topic.
func (c *served) replace(o *open, q follower.Question) {
	if o.next == nil {
		o.next = make(chan asked, 1)
		c.workers.Go(func() { c.answer(o.next) })
	} else {
		o.cancel()
	}
	select {
	case <-o.next:
	default:
	}
	a := asked{Question: q}
	a.ctx, o.cancel = context.WithCancel(c.life)
	o.next <- a
}

// recordCost is how many bytes a record counts for that was looked up, whether it is sent or not.
const recordCost = 128

// answer answers the questions of one topic.
func (c *served) answer(next <-chan asked) {
	records := c.server.replica.Records()
	for {
		var q asked
		select {
		case q = <-next:
		case <-c.life.Done():
			return
		}
		if !c.awaitQuota(q.ctx) {
			continue
		}
		a, err := follower.Answer{Topic: q.Topic, Number: q.Number}, error(nil)
		if q.Topic == follower.Digests {
			if a.Digests, err = records.Digests(q.ctx, q.Ordinal); q.Index == follower.AskDue {
				records.FlagDue(q.Ordinal, a.Digests)
			}
		} else {
			a.Records, err = records.Next(q.ctx, q.Ordinal)
			c.server.bytes.Charge(c.party, min(len(a.Records)*recordCost, follower.BatchBytes))
			a.Records = q.Batch(a.Records)
		}
		if err == nil || errors.Is(err, delivery.ErrRecordsGone) {
			c.writeCharged(appendFrame(make([]byte, 0, 64+follower.Size(a.Records)), a.Append))
		}
	}
}

// transfer is what gives checkpoints to this reader, as to a replica that lacks one.
func (c *served) transfer() *transfer.Agent {
	if c.agent == nil {
		store := c.server.replica.Store()
		c.agent = transfer.NewAgent(transfer.AgentOptions{
			Fetch: transfer.Options{N: 1, Store: store},
			Serve: transfer.ServerOptions{N: 1, Store: store,
				Requested: func(_ group.ID, r transfer.Request) { c.server.pins.Reader(time.Now(), c.party, r) }},
			Send: func(_ group.ID, frame []byte) {
				c.writeCharged(appendFrame(nil, blocksFrame(frame)))
				c.awaitQuota(c.life) // for the agent's next frame
			},
		})
		c.workers.Go(func() {
			if c.awaitQuota(c.life) {
				c.agent.Run(c.life)
			}
		})
	}
	return c.agent
}

// awaitQuota waits until the reader may have another answer made; false if ctx ends first. The wait comes before the
// work, or a reader could have answers made without limit by disconnecting.
func (c *served) awaitQuota(ctx context.Context) bool {
	return c.server.bytes.Wait(ctx.Done(), c.party, 0)
}

// writeCharged charges the reader for a frame, whether or not it can be written.
func (c *served) writeCharged(frame []byte) {
	c.server.bytes.Charge(c.party, len(frame))
	c.write(frame)
}

// headerShare is the part of a TCP stream that its headers add.
const headerShare = 20

// packetBytes is the headers of TCP and TLS that even the smallest frame needs.
const packetBytes = 80

// write writes a frame of the session.
func (c *served) write(frame []byte) { c.writeWhile(c.life, frame) }

// writeWhile begins a frame unless ctx has ended, and ends the connection if the reader does not take it in time.
func (c *served) writeWhile(ctx context.Context, frame []byte) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if ctx.Err() != nil {
		return
	}
	deadline := stall.Deadline{Set: c.conn.SetWriteDeadline, Timeout: writeTime}
	var p *pace
	if topic := follower.Topic(frame[4]); c.member {
		p = c.server.members
	} else if topic == follower.Records || topic == follower.Blocks {
		p = c.server.readers
	}
	if p == nil {
		if deadline.Write(c.conn, frame) != nil {
			c.end()
		}
		return
	}
	for piece := range slices.Chunk(frame, p.piece) {
		if !p.Wait(c.alive.Done(), c.party, len(piece)+packetBytes) || deadline.Write(c.conn, piece) != nil {
			c.end()
			return
		}
		if c.member && c.server.uplink != nil {
			select {
			case <-time.After(c.server.uplink.Charge(c.id, len(piece)+len(piece)/headerShare+packetBytes)):
			case <-c.life.Done():
			}
		}
	}
}
