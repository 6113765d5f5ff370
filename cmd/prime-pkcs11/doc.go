// Command prime-pkcs11 lets a replica keep its permanent key in a token that speaks PKCS #11: an HSM, or a
// smart card. prime runs it when a replica gets its key, and when it is renewed; see docs/operate/keys.md,
// "Keys in devices". It is a module of its own, because the libraries of tokens need cgo, and prime
// is a static program without it.
package main
