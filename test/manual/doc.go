// Package manual tests the user documentation: it runs the shell blocks of the README, the tutorial, "Other languages",
// the services in SQL and the install page, and compiles the Go blocks of the README, that page and docs/develop.
//
// A page controls the tests with its code fences:
//
//   - "sh": the block is run. All blocks of a page form one bash script, which stops at the first failing command, and
//     must stop the processes that it starts. The tutorial's two pages form one script.
//   - "sh norun": the block is not run.
//   - "text output": lines that the previous shell block must print, in this order. "..." matches any text.
//   - "go": the block is compiled. It is a whole file, or top-level declarations whose imports the test adds; the
//     declarations of one page form one package. If its first line is "// Save as PATH", the script writes that file.
//
// Each script runs in a copy of the source tree, in its own network and process namespaces, so it can use the default
// ports and leaves no process behind. There, make only checks that its targets exist. Scripts need Linux.
package manual
