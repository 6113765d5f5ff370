// Package ops is the group for the logic of operators' commands (layer 6). Flags and output belong in cmd/prime.
//
// Start at the package for your command: change (prime change), backup (prime backup), rejuvenate (prime rejuvenate),
// variant (prime variant), bundle (prime report), keyarchive (prime archive) and planner (prime model). The other
// packages serve several commands.
package ops
