// Command suites runs the tests of etcd (tests/common and tests/integration) and of Kubernetes' storage
// (k8s.io/apiserver, pkg/storage) against frontends of four replicas. It fetches their modules, copies them, and
// replaces the functions that start etcd by those in testdata. Each test must pass and have connected to a frontend, or
// be in testdata/left-out.txt with a reason. A failed test is retried once in isolation, and the output names each test
// that needed that.
//
// Run "make etcd-suites", or in cmd/prime-etcd:
//
//	go run ./test/suites
//	go run ./test/suites -v -run 'clientv3/lease TestLeaseGrant$'
package main
