package tree

import "strings"

// Set sets the value of a key, and returns the previous value.
func (t *Map) Set(key string, value []byte) (prev []byte, existed bool) {
	if t.root == nil {
		t.root = &page{owner: t.owner}
	}
	prev, existed, split := t.set(&t.root, key, value)
	if split != nil {
		root := &page{owner: t.owner, children: &[maxPageKeys + 1]*page{t.root}}
		root.insert(0, split.key, nil, split.right)
		t.root = root
	}
	if !existed {
		t.count++
	}
	return prev, existed
}

// pageSplit describes the new right sibling created by splitting a full page.
type pageSplit struct {
	// key is the separator to insert into the parent: the lower bound of the right sibling's keys.
	key   string
	right *page
}

// Replace is a fast path for Set that skips the search, given the location returned by Find(key).
// It also returns the stored key string, so that the caller can share its memory. It does nothing
// and returns false if the location doesn't hold key, or if its leaf is shared with another Map.
func (t *Map) Replace(at Place, key string, value []byte) (storedKey string, prev []byte, done bool) {
	// Checking the leaf's owner is enough, because the ancestors of an unshared leaf are unshared
	// too.
	if at.leaf == nil || at.leaf.owner != t.owner || at.leaf.keys[at.i] != key {
		return "", nil, false
	}
	prev, at.leaf.values[at.i] = at.leaf.values[at.i], value
	return at.leaf.keys[at.i], prev, true
}

func (t *Map) set(at **page, key string, value []byte) (prev []byte, existed bool, _ *pageSplit) {
	p := t.writablePage(at)
	if p.children == nil {
		i, found := p.search(key)
		if found {
			prev, p.values[i] = p.values[i], value
			return prev, true, nil
		}
		return nil, false, t.insert(p, i, key, value, nil)
	}
	i := p.childIndex(key)
	prev, existed, below := t.set(&p.children[i], key, value)
	if below == nil {
		return prev, existed, nil
	}
	return prev, existed, t.insert(p, i, below.key, nil, below.right)
}

// writablePage returns *at for writing. If the page is shared with another Map, it first replaces
// *at with a copy.
func (t *Map) writablePage(at **page) *page {
	p := *at
	if p.owner == t.owner {
		return p
	}
	clone := *p
	clone.owner = t.owner
	if p.children != nil {
		children := *p.children
		clone.children = &children
	}
	*at = &clone
	return &clone
}

// insert inserts key at index i of p, with its value (leaf) or right child (inner page). If p is
// full, it splits p and returns the new sibling.
func (t *Map) insert(p *page, i int, key string, value []byte, child *page) *pageSplit {
	if p.n < maxPageKeys {
		p.insert(i, key, value, child)
		return nil
	}
	middle := maxPageKeys / 2
	if i == maxPageKeys {
		middle = maxPageKeys - 1 // split at the end, so that ascending inserts keep pages full
	}
	s := t.splitPage(p, middle)
	if i <= int(p.n) {
		p.insert(i, key, value, child)
	} else {
		s.right.insert(i-(maxPageKeys-int(s.right.n)), key, value, child)
	}
	return s
}

// splitPage moves the keys at index middle and above from the full page p to a new right sibling.
func (t *Map) splitPage(p *page, middle int) *pageSplit {
	right := &page{owner: t.owner}
	s := &pageSplit{key: p.keys[middle], right: right}
	from := middle
	if p.children != nil {
		// The separator in the middle moves to the parent.
		from++
		right.children = new([maxPageKeys + 1]*page)
		copy(right.children[:], p.children[from:])
		clear(p.children[from:])
	}
	right.n = int32(copy(right.keys[:], p.keys[from:]))
	copy(right.values[:], p.values[from:])
	p.truncate(middle)
	right.recomputeAbbrevs()
	return s
}

// truncate keeps the first n keys of a page.
func (p *page) truncate(n int) {
	clear(p.keys[n:])
	clear(p.values[n:])
	p.n = int32(n)
	p.recomputeAbbrevs()
}

// insert inserts a key into a page that is not full.
func (p *page) insert(i int, key string, value []byte, child *page) {
	n := int(p.n)
	sharesPrefix := n > 0 && strings.HasPrefix(key, p.keys[0][:p.prefixLen])
	copy(p.abbrevs[i+1:n+1], p.abbrevs[i:n])
	copy(p.keys[i+1:n+1], p.keys[i:n])
	p.keys[i] = key
	if p.children == nil {
		copy(p.values[i+1:n+1], p.values[i:n])
		p.values[i] = value
	} else {
		copy(p.children[i+2:n+2], p.children[i+1:n+1])
		p.children[i+1] = child
	}
	p.n++
	if !sharesPrefix {
		p.recomputeAbbrevs()
		return
	}
	p.abbrevs[i] = abbreviateKey(key, int(p.prefixLen))
}
