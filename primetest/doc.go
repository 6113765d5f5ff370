// Package primetest runs a cluster inside a Go test, so that an application can be tested against crashes, partitions,
// reconfigurations and Byzantine replicas.
//
//	func TestByzantineLeader(t *testing.T) {
//		c := primetest.New(t, func(id int, dir string) (*Store, error) { return OpenStore(dir) })
//		old := c.AttackLeader("two-proposals")
//		if _, err := c.Client().Submit(t.Context(), []byte("put a 1")); err != nil {
//			t.Fatal(err)
//		}
//		c.WaitNewLeader(old)
//		c.WaitConverged()
//	}
//
// The replicas are real: [prime.Open] starts each one with its own keys, data directory and loopback sockets. The
// cluster stops when the test ends, and prints its log if the test has failed. Parallel tests can each have a cluster.
//
// As in a cluster from prime init, only listed clients may submit: use [Cluster.Client], [Cluster.Follower] or
// [Cluster.ClientKey]. A replica's own Submit needs [WithReplicasSubmit]. Unlike there, any key may read.
//
// Methods return no errors. They fail the test that was passed to [New], with the state of each replica, so call them
// from that test's goroutine, like t.Fatal. The accessors [Cluster.IDs], [Cluster.Replica], [Cluster.App] and
// [Cluster.String] may be called from any goroutine. Each wait is limited to one minute; see [WithTimeout].
//
// Waits consider the healthy replicas: those that run, are not Byzantine, and have uncut links to a quorum of running
// replicas. A replica that stops by itself, for example because its application panics or its snapshot differs from
// its peers', fails the test unless it is Byzantine. A test that expects such a stop acknowledges it with
// [Cluster.Kill].
//
// See docs/develop/testing.md.
package primetest
