package apptest_test

import (
	"fmt"
	"log"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// This application reads the wall clock, where it should use Record.Time. In a test, call Check(t, ...) instead of Run.
func Example() {
	newApp := func(id int, dir string) (app.Func, error) {
		return func(r app.Record) []byte {
			if string(r.Payload) == "date" {
				return []byte(time.Now().UTC().Format(time.DateOnly))
			}
			return r.Payload
		}, nil
	}
	report, err := apptest.Run(newApp, apptest.Options{Updates: []string{"hello", "date"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(report.Defect.Cause)
	fmt.Println(report.Defect.Shrunk)
	// Output:
	// wall clock
	// at record 1.1 "date", the result is "2041-04-27" instead of "2030-03-14"
}
