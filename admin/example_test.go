package admin_test

import (
	"log"
	"net/http"

	"github.com/primebft/prime"
	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/follow"
)

// This program runs the replica in demo/r1, and serves /prime/metrics, /prime/healthz and /prime/readyz.
func Example() {
	cfg, err := prime.LoadConfig("demo/r1")
	if err != nil {
		log.Fatal(err)
	}
	replica, err := prime.Open(cfg, app.Func(func(r app.Record) []byte { return r.Payload }))
	if err != nil {
		log.Fatal(err)
	}
	defer replica.Close()

	http.Handle("/prime/", http.StripPrefix("/prime", admin.Handler(replica)))
	log.Print(http.ListenAndServe("127.0.0.1:8080", nil))
}

// This program follows a running cluster, and serves the follower's /metrics and /healthz.
func ExampleFollowerHandler() {
	cfg, err := follow.Load("cluster.toml", "reader.key")
	if err != nil {
		log.Fatal(err)
	}
	f, err := follow.Start(cfg, app.Func(func(r app.Record) []byte { return r.Payload }))
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()
	log.Print(http.ListenAndServe("127.0.0.1:8080", admin.FollowerHandler(f)))
}
