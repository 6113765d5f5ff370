// Package hostile simulates compromised overlay nodes, by intercepting the frames between an unmodified node and its
// links. Tests, simulations and prime lab use it. A program that only embeds a replica does not link it.
package hostile
