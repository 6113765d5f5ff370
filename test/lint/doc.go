// Package lint checks the rules of docs/CONTRIBUTING.md: sizes of files and functions, imports between packages, the
// determinism of the core, and the agreement of the documentation with the code. It has only tests.
package lint
