// Greet is a small program for the tests of Build.
package main

var greeting = "hello"

func main() { println(greeting) }
