package tree

// minPageKeys is the number of keys below which a page is merged with its neighbour.
const minPageKeys = maxPageKeys / 4

// Delete removes a key, and returns its value.
func (t *Map) Delete(key string) (prev []byte, existed bool) {
	if _, existed = t.Get(key); !existed {
		return nil, false // checked first, to avoid copying shared pages
	}
	prev = t.delete(&t.root, key)
	t.count--
	switch {
	case t.root.n > 0:
	case t.root.children != nil:
		t.root = t.root.children[0]
	default:
		t.root = nil
	}
	return prev, true
}

// delete removes key, which must exist, from the subtree *at.
func (t *Map) delete(at **page, key string) (prev []byte) {
	p := t.writablePage(at)
	if p.children == nil {
		i, _ := p.search(key)
		prev = p.values[i]
		p.remove(i)
		return prev
	}
	i := p.childIndex(key)
	prev = t.delete(&p.children[i], key)
	if p.children[i].n < minPageKeys && p.n > 0 {
		t.mergeChildren(p, max(i-1, 0))
	}
	return prev
}

// remove deletes the i-th key, along with its value (leaf) or its right child (inner page).
func (p *page) remove(i int) {
	n := int(p.n)
	copy(p.abbrevs[i:], p.abbrevs[i+1:n])
	copy(p.keys[i:], p.keys[i+1:n])
	p.keys[n-1] = ""
	if p.children == nil {
		copy(p.values[i:], p.values[i+1:n])
		p.values[n-1] = nil
	} else {
		copy(p.children[i+1:], p.children[i+2:n+1])
		p.children[n] = nil
	}
	p.n--
}

// mergeChildren merges p's children i and i+1. If they don't fit in one page, it rebalances them
// evenly.
func (t *Map) mergeChildren(p *page, i int) {
	left, right := t.writablePage(&p.children[i]), t.writablePage(&p.children[i+1])
	var keys [2*maxPageKeys + 1]string
	var values [2*maxPageKeys + 1][]byte
	var children [2*maxPageKeys + 2]*page
	n := copy(keys[:], left.keys[:left.n])
	copy(values[:], left.values[:left.n])
	if left.children != nil {
		copy(children[:], left.children[:left.n+1])
		keys[n] = p.keys[i] // pull down the parent's separator
		n++
		copy(children[n:], right.children[:right.n+1])
	}
	copy(values[n:], right.values[:right.n])
	n += copy(keys[n:], right.keys[:right.n])
	if n <= maxPageKeys {
		left.setContents(keys[:n], values[:n], children[:n+1])
		p.remove(i)
		return
	}
	half := n / 2
	left.setContents(keys[:half], values[:half], children[:half+1])
	p.keys[i] = keys[half]
	from := half
	if left.children != nil {
		from++
	}
	right.setContents(keys[from:n], values[from:n], children[from:n+1])
	p.recomputeAbbrevs()
}

// setContents replaces the content of a page.
func (p *page) setContents(keys []string, values [][]byte, children []*page) {
	p.n = int32(copy(p.keys[:], keys))
	copy(p.values[:], values)
	if p.children != nil {
		clear(p.children[copy(p.children[:], children):])
	}
	p.truncate(int(p.n))
}
