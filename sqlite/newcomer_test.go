package sqlite_test

import "testing"

// The next epoch needs the new r4, because r3 is down. Its trial restores the database, and then requires that Clear
// leaves the same snapshot as in a new file.
func TestNewMemberPassesItsTrial(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		if _, err := c.raise(1, nil); err != nil {
			c.Fatal(err)
		}
		c.submit(addName, "done")
		c.Kill(3)
		c.Replace(4)
		c.submit(addName, "rejected")
	})
}
