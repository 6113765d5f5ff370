package manual

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/primebft/prime"
)

func TestStatusListsAdmissionFields(t *testing.T) {
	source, err := os.ReadFile(filepath.Join(root, "prime.go"))
	if err != nil {
		t.Fatal(err)
	}
	for field := range reflect.TypeOf(prime.Status{}.Admission).Fields() {
		if field.IsExported() && !strings.Contains(string(source), "//\tAdmission."+field.Name+" ") {
			t.Errorf("the comment of prime.Status lacks Admission.%s", field.Name)
		}
	}
}
