package config

import (
	"encoding/pem"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/textfile"
)

// pemDealing is the label of a dealing of key shares.
const pemDealing = "PRIME DEALING"

// WriteDealing writes what replica id deals to the others into its folder, and returns the path of the file. It never replaces
// one: everybody has to be given the same.
func WriteDealing(dir string, id int, dealing []byte) (string, error) {
	path := filepath.Join(dir, fmt.Sprintf("r%d", id)+DealingFile)
	text := fmt.Appendf(nil, "Dealing of replica r%d: hand it to every machine of the cluster, then run prime join on each.\n"+
		"What it says to one replica only is encrypted; nothing else in it is secret.\n", id)
	err := fsutil.WriteNew(path, append(text, pem.EncodeToMemory(&pem.Block{Type: pemDealing, Bytes: dealing})...), 0o644)
	if err != nil {
		return "", &Problem{File: path, What: "cannot create it: " + fsutil.Reason(err),
			Remedy: "if it exists, copy it to every machine, or remove it everywhere before you create another"}
	}
	return path, fsutil.SyncFolder(dir)
}

// ReadDealing reads what WriteDealing wrote. Whether it is a dealing is for threshold/bls to say.
func ReadDealing(path string) ([]byte, error) { return loadFile(path, parseDealing) }

// parseDealing is ReadDealing for text that has been read.
func parseDealing(file string, data []byte) ([]byte, error) {
	const most = 64 * kib // one of 64 replicas has a fifth of that
	block, rest := pem.Decode(textfile.Text(data))
	if len(data) > most || block == nil || block.Type != pemDealing || strings.TrimSpace(string(rest)) != "" {
		return nil, explainPEM(&Problem{File: file, What: "it is not a dealing",
			Remedy: "give the file that prime deal wrote"}, data)
	}
	return block.Bytes, nil
}
