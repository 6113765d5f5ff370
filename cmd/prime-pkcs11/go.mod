module github.com/primebft/prime/cmd/prime-pkcs11

go 1.27.5

replace github.com/primebft/prime => ../..

require (
	github.com/ThalesGroup/crypto11 v1.6.2
	github.com/miekg/pkcs11 v1.1.2
	github.com/primebft/prime v0.0.0
	github.com/stefanberger/go-pkcs11uri v0.0.0-20230803200340-78284954bff6
)

require (
	github.com/pkg/errors v0.9.1 // indirect
	github.com/thales-e-security/pool v0.0.2 // indirect
	golang.org/x/sys v0.51.0 // indirect
	golang.org/x/text v0.45.0 // indirect
)
