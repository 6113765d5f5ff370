package proxy

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// specification is the part of the OpenAPI file to which the tests hold every response.
type specification struct {
	Paths map[string]map[string]struct {
		OperationID operation
		Parameters  []reference
		Responses   map[string]reference
	}
	Components struct {
		Responses map[string]struct {
			Headers map[string]reference // the shared ones are required
			Content map[string]json.RawMessage
		}
		Schemas struct {
			Error struct {
				Required   []string
				Properties map[string]struct {
					Enum  []string
					Known []string `json:"x-extensible-enum"`
				}
			}
		}
	}
}

type reference struct {
	Target string `json:"$ref"`
}

func readSpecification(t *testing.T) (s specification) {
	text, err := os.ReadFile("../../../../docs/reference/proxy-openapi.json")
	check(t, err)
	check(t, json.Unmarshal(text, &s))
	return s
}

// checkResponse requires that the file lists a response's status, headers, content type and fields.
func (s *specification) checkResponse(t *testing.T, r *http.Response, body []byte) {
	t.Helper()
	name, to := "Error", findRoute(r.Request.URL.Path)
	for _, methods := range s.Paths {
		if op := methods[strings.ToLower(r.Request.Method)]; op.OperationID == to.operation {
			name = path.Base(op.Responses[strconv.Itoa(r.StatusCode)].Target)
		}
	}
	want := s.Components.Responses[name]
	contentType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	resultType := typeBytes
	if r.Request.URL.Query().Get("receipt") == "true" {
		resultType = typeJSON
	}
	if (name == "Result" || name == "Answer") && contentType == resultType {
		contentType = "*/*"
	}
	if want.Content[contentType] == nil || r.Header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("%s has no status %d with the header %v", to.operation, r.StatusCode, r.Header)
	}
	for header, shared := range want.Headers {
		if shared.Target != "" && r.Header.Get(header) == "" {
			t.Errorf("%s lacks the header %s", to.operation, header)
		}
	}
	if name != "Error" {
		return
	}
	var fields map[string]string
	schema, err := s.Components.Schemas.Error, json.Unmarshal(body, &fields)
	if err != nil || slices.ContainsFunc(schema.Required, func(field string) bool { return fields[field] == "" }) {
		t.Errorf("%s is not a complete error: %v", body, err)
	}
	for field, value := range fields {
		p, ok := schema.Properties[field]
		if values := slices.Concat(p.Enum, p.Known); !ok || len(values) > 0 && !slices.Contains(values, value) {
			t.Errorf("an error cannot have %s = %q", field, value)
		}
	}
}

func TestSpecificationListsRoutesAndErrors(t *testing.T) {
	s := readSpecification(t)
	if got, want := slices.Sorted(maps.Keys(routes)), slices.Sorted(maps.Keys(s.Paths)); !slices.Equal(got, want) {
		t.Errorf("the paths are %v, want %v", got, want)
	}
	for name, to := range routes {
		op := s.Paths[name][strings.ToLower(to.method)]
		if op.OperationID != to.operation || len(s.Paths[name]) != 1 {
			t.Errorf("%s must have only the operation %s", name, to.operation)
		}
		for _, parameter := range []string{"timeout", "after", "receipt", "with_payload"} {
			err := new(parameters).set(to.operation, parameter, "1")
			listed := slices.Contains(op.Parameters, reference{"#/components/parameters/" + parameter})
			if to.handle != nil && listed != (err == nil) {
				t.Errorf("%s of %s: listed is %v, and the error is %v", parameter, name, listed, err)
			}
		}
	}
	page, err := os.ReadFile("../../../../docs/develop/other-languages.md")
	check(t, err)
	var codes []string
	for _, kind := range errorKinds {
		codes = append(codes, kind.code)
		if !slices.ContainsFunc(strings.Split(string(page), "\n"), func(row string) bool {
			return strings.HasPrefix(row, "| "+strconv.Itoa(kind.status)) && strings.Contains(row, "`"+kind.code+"`")
		}) {
			t.Errorf("the manual does not list %s under status %d", kind.code, kind.status)
		}
	}
	slices.Sort(codes)
	if want := s.Components.Schemas.Error.Properties["error"].Known; !slices.Equal(slices.Compact(codes), want) {
		t.Errorf("the error codes are %v, want %v", codes, want)
	}
}

// Generated clients reject a value that an enum lacks, and some use only the first media type of a response.
func TestSpecificationSuitsGenerators(t *testing.T) {
	s := readSpecification(t)
	if s.Components.Schemas.Error.Properties["error"].Enum != nil {
		t.Error("the list of error codes is closed")
	}
	for name, r := range s.Components.Responses {
		if len(r.Content) != 1 {
			t.Errorf("%s has %d media types", name, len(r.Content))
		}
	}
}
