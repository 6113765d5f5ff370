package wan_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
)

// Look up a built-in profile. Find also accepts the path of a TOML file.
func Example() {
	profile, err := wan.Find("us-wide")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("one-way delay:", profile.Link.Delay)
	// Output: one-way delay: 50ms
}
