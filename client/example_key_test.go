package client_test

import (
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// A program can call CreateKey at each start, because an existing key is never replaced.
func ExampleCreateKey() {
	dir, err := os.MkdirTemp("", "prime-example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	file := filepath.Join(dir, "client.key")

	key, err := client.CreateKey(file)
	if err != nil {
		log.Fatal(err)
	}
	public := fmt.Sprintf("%x", client.PublicKey(key)) // for prime change --add-client
	fmt.Println("hexadecimal digits:", len(public))

	_, err = client.CreateKey(file)
	fmt.Println("exists:", errors.Is(err, fs.ErrExist))
	stored, err := config.ReadKey(file)
	fmt.Println("unchanged:", err == nil && stored.Equal(key))
	// Output:
	// hexadecimal digits: 64
	// exists: true
	// unchanged: true
}
