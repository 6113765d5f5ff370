package hostile_test

import (
	"fmt"
	"log"

	"github.com/primebft/prime/internal/lab/transport/hostile"
)

// A black hole forwards nothing.
func Example() {
	behaviour, err := hostile.Parse("black-hole", 1)
	if err != nil {
		log.Fatal(err)
	}
	frame := hostile.Frame{From: 1, To: 2, Bytes: []byte("data")}
	fmt.Println(len(behaviour.Sends(frame)), "frames sent")
	// Output: 0 frames sent
}
