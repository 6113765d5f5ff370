package front

import (
	"bufio"
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
)

//make:test-slow
func TestGateway(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	const ada, other = `{"key":"YWRh"}`, `{"key":"aw=="}`
	two := `{"create_request":` + other + `}{"create_request":` + ada + `}`
	lines := bufio.NewReader(f.fetch(t, nil, "/v3/watch", two).Body)
	must(lines.ReadString('\n'))
	must(lines.ReadString('\n'))
	says(t, f.fetch(t, nil, "/v3/kv/put", `{"key":"YWRh","value":"MQ==","unknown":1}`), 200, `"cluster_id"`)
	if line := must(lines.ReadString('\n')); !strings.Contains(line, `"MQ=="`) {
		t.Error(line)
	}
	says(t, f.fetch(t, nil, "/v3beta/kv/range", ada), 200, `"MQ=="`, `"mod_revision"`)
	says(t, f.fetch(t, nil, "/v3/kv/put", `{}`), 400, "key is not provided")
	says(t, f.fetch(t, nil, "/v3/kv/put", `{`), 400)
	says(t, f.fetch(t, nil, "/v3/lease/keepalive", `{"ID":7}`), 200, `"7"`)
	says(t, f.fetch(t, nil, "/v3/cluster/member/remove", `{}`), 501, "prime change")
	says(t, f.fetch(t, nil, "/v3/kv/put", ada, "Sec-Fetch-Site", "cross-site"), 403)
	says(t, f.fetch(t, nil, "/v2/keys", ""), 404, "has no /v2/keys")

	enableAuth(ctx, f.client(t))
	says(t, f.fetch(t, nil, "/v3/kv/range", ada), 400, "user name is empty")
	var login struct{ Token string }
	body := says(t, f.fetch(t, nil, "/v3/auth/authenticate", `{"name":"ada","password":"ada"}`), 200)
	is(t, json.Unmarshal([]byte(body), &login), nil)
	says(t, f.fetch(t, nil, "/v3/kv/range", ada, "Authorization", login.Token), 200, `"MQ=="`)
	says(t, f.fetch(t, nil, "/v3/kv/put", ada, "Authorization", "Bearer "+login.Token), 200)
	says(t, f.fetch(t, nil, "/v3/kv/range", other, "Authorization", login.Token), 403, "permission denied")
	says(t, f.fetch(t, nil, "/v3/kv/put", other, "Authorization", login.Token), 403, "permission denied")
}

//make:test-slow
func TestProbesAndMetrics(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t)
	must(f.client(t).Put(ctx, "k", ""))
	says(t, f.fetch(t, nil, "/version", ""), 200, `"etcdserver":"3.7.`, `"etcdcluster":"3.7.0"`)
	says(t, f.fetch(t, nil, "/health", ""), 200, `{"health":"true","reason":""}`)
	says(t, f.fetch(t, nil, "/health", "{}"), 405)
	says(t, f.fetch(t, nil, "/livez", ""), 200, "ok\n")
	says(t, f.fetch(t, nil, "/readyz?verbose", ""), 200, "[+]linearizable_read ok\n")
	says(t, f.fetch(t, nil, "/readyz/data_corruption", ""), 200, "ok\n")
	says(t, f.fetch(t, nil, "/metrics", ""), 200, "etcd_mvcc_put_total", "etcd_server_has_leader 1\n",
		`grpc_server_handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1`,
		`grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",`,
		`etcd_server_client_requests_total{client_api_version="3.7",type="unary"}`,
		"etcd_server_health_success", "etcd_server_health_failures 0\n",
		"prime_etcd_applied_ordinal", "prime_etcd_replicas 4\n", "prime_etcd_replicas_connected", "prime_etcd_liars 0\n")
	for path, code := range map[string]int{"/health": 200, "/metrics": 200, "/v3/kv/range": 404} {
		w := httptest.NewRecorder()
		if f.Probes().ServeHTTP(w, httptest.NewRequest("GET", path, nil)); w.Code != code {
			t.Errorf("%s: %d", path, w.Code)
		}
	}
}
