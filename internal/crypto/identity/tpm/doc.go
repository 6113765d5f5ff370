// Package tpm makes keys in a TPM 2.0 and signs with them. A key is of ECDSA with P-256, which every TPM has.
// It lives in a file that only this TPM can read: the TPM itself keeps nothing, so it has room for any number
// of keys.
package tpm
