package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// values are those of the keys of one round; empty: there is no such key. No value is written twice.
type values [3]string

type kind int

const (
	get  kind = iota // all keys
	put              // one key, and returns what it had
	del              // likewise
	swap             // if a key has the expected value, writes it and the next one; else gets all
)

// request is the input of an operation.
type request struct {
	kind          kind
	prefix        string
	key           int
	value, expect string
}

// answer is the output of an operation.
type answer struct {
	unknown  bool // it failed, and may take effect at any later time, or never
	swapped  bool
	saw      values // what it returned; only the key's own of a put or del
	revision int64
}

// model is etcd's store with three keys.
var model = porcupine.Model{
	Init: func() any { return values{} },
	Step: func(state, input, output any) (bool, any) {
		before, r, got := state.(values), input.(request), output.(answer)
		after, want := before, answer{revision: got.revision}
		switch {
		case r.kind == put:
			want.saw[r.key], after[r.key] = before[r.key], r.value
		case r.kind == del:
			want.saw[r.key], after[r.key] = before[r.key], ""
		case r.kind == swap && before[r.key] == r.expect:
			want.swapped, after[r.key], after[r.next()] = true, r.value, r.value
		default:
			want.saw = before
		}
		return got.unknown || got == want, after
	},
}

// draw is a random request of a client that has seen these values last.
func draw(prefix, value string, seen values) request {
	key := rand.IntN(len(seen))
	return request{kind: []kind{get, get, get, put, put, del, swap, swap}[rand.IntN(8)], prefix: prefix, key: key,
		value: value, expect: seen[key]}
}

func (r request) next() int { return (r.key + 1) % len(values{}) }

func (r request) name(key int) string { return fmt.Sprint(r.prefix, key) }

// send asks the store. The options are those of a get.
func (r request) send(ctx context.Context, kv clientv3.KV, options ...clientv3.OpOption) (answer, error) {
	all := clientv3.OpGet(r.prefix, append(options, clientv3.WithPrefix())...)
	holds := clientv3.Compare(clientv3.Value(r.name(r.key)), "=", r.expect)
	if r.expect == "" {
		holds = clientv3.Compare(clientv3.Version(r.name(r.key)), "=", 0)
	}
	response, err := kv.Do(ctx, map[kind]clientv3.Op{
		get: all,
		put: clientv3.OpPut(r.name(r.key), r.value, clientv3.WithPrevKV()),
		del: clientv3.OpDelete(r.name(r.key), clientv3.WithPrevKV()),
		swap: clientv3.OpTxn([]clientv3.Cmp{holds}, []clientv3.Op{clientv3.OpPut(r.name(r.key), r.value),
			clientv3.OpPut(r.name(r.next()), r.value)}, []clientv3.Op{all}),
	}[r.kind])
	switch {
	case err != nil:
		return answer{unknown: true}, err
	case r.kind == get:
		return saw(response.Get().Header.Revision, response.Get().Kvs...), nil
	case r.kind == put:
		return saw(response.Put().Header.Revision, response.Put().PrevKv), nil
	case r.kind == del:
		return saw(response.Del().Header.Revision, response.Del().PrevKvs...), nil
	case response.Txn().Succeeded:
		return answer{swapped: true, revision: response.Txn().Header.Revision}, nil
	}
	return saw(response.Txn().Header.Revision, response.Txn().Responses[0].GetResponseRange().Kvs...), nil
}

func saw(revision int64, kvs ...*mvccpb.KeyValue) answer {
	a := answer{revision: revision}
	for _, kv := range kvs {
		if kv != nil {
			a.saw[kv.Key[len(kv.Key)-1]-'0'] = string(kv.Value)
		}
	}
	return a
}

// change is what watches have to see at the revision of an answer; empty if the request has changed nothing.
func (r request) change(a answer) string {
	switch {
	case a.unknown:
	case r.kind == put:
		return event(r.name(r.key), r.value)
	case r.kind == del && a.saw[r.key] != "":
		return event(r.name(r.key), "")
	case a.swapped:
		return event(r.name(r.key), r.value) + event(r.name(r.next()), r.value)
	}
	return ""
}

func event(key, value string) string { return key + "=" + value + ";" }

// written is the value in a change; empty in that of a deletion.
func written(change string) string { return change[strings.LastIndex(change, "=")+1 : len(change)-1] }
