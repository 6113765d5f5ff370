package session

// A client has one run, or a few. But whoever introduces updates in its name can give it as many as his share has room
// for, and no step may take long because of that. So the runs of a session are a balanced tree: an AA tree (Andersson,
// "Balanced search trees made simple", 1993), in which the level of a run is that of its left child plus one, and at
// least that of its right child.

// neighbours are the runs of a session next to a number, 0 where there is none: the last that begins at or before it,
// and the first that begins after it.
type neighbours struct{ below, above place }

// around finds the neighbours of a number in a tree.
func (t *Table) around(root place, seq uint64) (n neighbours) {
	for p := root; p != 0; {
		if r := t.at(p); r.from <= seq {
			n.below, p = p, r.right
		} else {
			n.above, p = p, r.left
		}
	}
	return n
}

func (t *Table) level(p place) uint16 {
	if p == 0 {
		return 0
	}
	return t.at(p).level
}

// insert puts a run into a tree and returns its new root.
func (t *Table) insert(root, p place) place {
	if root == 0 {
		return p
	}
	if r := t.at(root); t.at(p).from < r.from {
		r.left = t.insert(r.left, p)
	} else {
		r.right = t.insert(r.right, p)
	}
	return t.split(t.skew(root))
}

// cut takes a run out of a tree, which has it, and returns the new root.
func (t *Table) cut(root, p place) place {
	r, from := t.at(root), t.at(p).from
	switch {
	case from < r.from:
		r.left = t.cut(r.left, p)
	case from > r.from:
		r.right = t.cut(r.right, p)
	case r.left == 0:
		return r.right // at most one run, of the same level
	default: // the one before takes its place
		heir := r.left
		for t.at(heir).right != 0 {
			heir = t.at(heir).right
		}
		left := t.cut(r.left, heir)
		h := t.at(heir)
		h.left, h.right, h.level = left, r.right, r.level
		root = heir
	}
	return t.lower(root)
}

// lower puts a tree right whose children may have lost a level.
func (t *Table) lower(root place) place {
	r := t.at(root)
	if level := min(t.level(r.left), t.level(r.right)) + 1; level < r.level {
		r.level = level
		if level < t.level(r.right) {
			t.at(r.right).level = level
		}
	}
	root = t.skew(root)
	r = t.at(root)
	if r.right = t.skew(r.right); r.right != 0 {
		next := t.at(r.right)
		next.right = t.skew(next.right)
	}
	root = t.split(root)
	r = t.at(root)
	r.right = t.split(r.right)
	return root
}

// skew turns a tree to the right whose left child has its level.
func (t *Table) skew(p place) place {
	if p == 0 || t.level(t.at(p).left) != t.at(p).level {
		return p
	}
	left := t.at(p).left
	t.at(p).left, t.at(left).right = t.at(left).right, p
	return left
}

// split turns a tree to the left that has three runs of one level in a row.
func (t *Table) split(p place) place {
	if p == 0 || t.at(p).right == 0 || t.level(t.at(t.at(p).right).right) != t.at(p).level {
		return p
	}
	right := t.at(p).right
	t.at(p).right, t.at(right).left = t.at(right).left, p
	t.at(right).level++
	return right
}
