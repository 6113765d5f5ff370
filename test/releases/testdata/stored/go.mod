// This file keeps the archives out of the module that users download.
module github.com/primebft/prime/test/releases/testdata/stored

go 1.27.5
