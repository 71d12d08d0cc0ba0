package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"slices"
	"syscall"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

const (
	magic          = 0xED0CDAED
	version        = 2
	metaSize       = 64
	pageHeaderSize = 16
	elementSize    = 16
	bucketSize     = 16
	maxDepth       = 64
	leafFlag       = 2
	branchFlag     = 1
	freelistFlag   = 0x10
	noFreelist     = 1<<64 - 1
	firstTxID      = 2 // id of the first transaction after the file's creation
	bucketFlag     = 1
	minPageSize    = 1 << 10
	maxPageSize    = 1 << 24
	metaStart      = pageHeaderSize
)

// Check returns disk.ErrDamaged if path is not a valid bbolt file. Every reachable page must lie
// inside the file, have a known type and sorted keys, and be referenced once. A file with content
// must contain the given buckets. A missing or empty file is valid, because bbolt initializes it.
// Check removes a file that bbolt had not finished creating.
func Check(path string, buckets ...string) error {
	err := readMapped(path, func(data []byte) error {
		if isPartiallyCreated(data) {
			return os.Remove(path)
		}
		if err := (&checker{data: data}).run(buckets); err != nil {
			return disk.Damaged(path, "%v", err)
		}
		return nil
	})
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// readMapped memory-maps the file at path and passes its content to check. It skips an empty file.
func readMapped(path string, check func(data []byte) error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	info, err := file.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	data, err := syscall.Mmap(int(file.Fd()), 0, int(info.Size()), syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	defer func() { _ = syscall.Munmap(data) }()
	return disk.RecoverAsDamaged(path, func() error { return check(data) })
}

// isPartiallyCreated reports whether data is a bbolt file whose creation was interrupted by a power
// cut. Such a file lacks some of its four initial pages and contains no transaction.
func isPartiallyCreated(data []byte) bool {
	size, n := uint64(os.Getpagesize()), uint64(len(data))
	if n%size != 0 || n > 4*size {
		return false
	}
	missing := n < 4*size
	for at := uint64(0); at < n; at += size {
		if disk.AllZero(data[at : at+size]) {
			missing = true
			continue
		}
		if at >= 2*size { // only the first two pages are meta pages
			continue
		}
		if m, err := parseMetaPage(data, at); err != nil || m.txID >= firstTxID {
			return false
		}
	}
	return missing
}

// meta is the content of a meta page.
type meta struct {
	pageSize                    uint64
	root, freelist, pages, txID uint64
}

// checker validates the page structure of a bbolt file.
type checker struct {
	data []byte
	meta
	visited []uint64 // one bit per page
}

func (c *checker) run(buckets []string) error {
	if err := c.findMeta(); err != nil {
		return err
	}
	if have := uint64(len(c.data)); have < c.pages*c.pageSize {
		return fmt.Errorf("it has %d bytes, but its pages need %d: its end is missing", have, c.pages*c.pageSize)
	}
	c.visited = make([]uint64, c.pages/64+1)
	if c.freelist != noFreelist {
		_, flags, _, err := c.visitPage(c.freelist)
		if err == nil && flags != freelistFlag {
			err = fmt.Errorf("its type is %x", flags)
		}
		if err != nil {
			return fmt.Errorf("page %d is not the list of free pages: %w", c.freelist, err)
		}
	}
	var names []string
	if err := c.checkBucket(c.root, 0, &names); err != nil {
		return err
	}
	for _, name := range buckets {
		if c.txID >= firstTxID && !slices.Contains(names, name) {
			return fmt.Errorf("its bucket %q is missing", name)
		}
	}
	return nil
}

// findMeta sets c.meta to the newer of the two meta pages. It fails if either is damaged, because
// bbolt would fall back to the other and could silently lose the last transaction. A power cut
// can't cause such damage, since each meta page lies within one sector.
func (c *checker) findMeta() error {
	for size := uint64(minPageSize); size <= maxPageSize && 2*size <= uint64(len(c.data)); size *= 2 {
		first, err0 := parseMetaPage(c.data, 0)
		second, err1 := parseMetaPage(c.data, size)
		if err0 == nil && first.pageSize != size || err1 == nil && second.pageSize != size || err0 != nil && err1 != nil {
			continue // try the next page size
		}
		if err := errors.Join(err0, err1); err != nil {
			return fmt.Errorf("one of its two meta pages can't be read (%w), and that page may be the newer one", err)
		}
		c.meta = first
		if second.txID > first.txID {
			c.meta = second
		}
		return nil
	}
	return errors.New("it has no readable meta page")
}

func parseMetaPage(data []byte, page uint64) (meta, error) {
	m := data[page+metaStart:][:metaSize]
	u32 := func(at int) uint64 { return uint64(binary.NativeEndian.Uint32(m[at:])) }
	u64 := func(at int) uint64 { return binary.NativeEndian.Uint64(m[at:]) }
	sum := fnv.New64a()
	_, _ = sum.Write(m[:56])
	switch {
	case u32(0) != magic:
		return meta{}, fmt.Errorf("the page at byte %d is not a page of bbolt", page)
	case u32(4) != version:
		return meta{}, fmt.Errorf("the page at byte %d has the unknown version %d", page, u32(4))
	case u64(56) != sum.Sum64():
		return meta{}, fmt.Errorf("the page at byte %d has a wrong checksum", page)
	}
	return meta{pageSize: u32(8), root: u64(16), freelist: u64(32), pages: u64(40), txID: u64(48)}, nil
}

// visitPage returns the bytes of page id including its overflow pages, its type flags, and its
// element count. It fails if the page was already visited.
func (c *checker) visitPage(id uint64) (data []byte, flags, count int, err error) {
	if id < 2 || id >= c.pages {
		return nil, 0, 0, fmt.Errorf("page %d is outside the file of %d pages", id, c.pages)
	}
	data = c.data[id*c.pageSize:]
	overflow := uint64(binary.NativeEndian.Uint32(data[12:]))
	if at := binary.NativeEndian.Uint64(data); at != id {
		return nil, 0, 0, fmt.Errorf("page %d says that it is page %d", id, at)
	}
	if id+overflow >= c.pages {
		return nil, 0, 0, fmt.Errorf("page %d extends beyond the end of the file", id)
	}
	for p := id; p <= id+overflow; p++ {
		if c.visited[p/64]&(1<<(p%64)) != 0 {
			return nil, 0, 0, fmt.Errorf("page %d is used twice", p)
		}
		c.visited[p/64] |= 1 << (p % 64)
	}
	flags, count = int(binary.NativeEndian.Uint16(data[8:])), int(binary.NativeEndian.Uint16(data[10:]))
	return data[:(overflow+1)*c.pageSize], flags, count, nil
}

// checkBucket checks the pages of a bucket. It adds the names of inner buckets to names, unless
// names is nil.
func (c *checker) checkBucket(root uint64, depth int, names *[]string) error {
	return c.checkSubtree(root, nil, nil, depth, names)
}

// checkSubtree checks the subtree rooted at page id. Its keys must be in [low, high). A nil bound
// means no limit.
func (c *checker) checkSubtree(id uint64, low, high []byte, depth int, names *[]string) error {
	if depth > maxDepth {
		return fmt.Errorf("page %d is %d levels below the root, which is too deep", id, depth)
	}
	data, flags, count, err := c.visitPage(id)
	if err != nil {
		return err
	}
	switch flags {
	case leafFlag:
		return c.checkLeaf(id, data, count, low, high, depth, names)
	case branchFlag:
		return c.checkBranch(id, data, count, low, high, depth, names)
	}
	return fmt.Errorf("page %d has the unknown type %x", id, flags)
}

func (c *checker) checkBranch(id uint64, data []byte, count int, low, high []byte, depth int, names *[]string) error {
	if count == 0 || pageHeaderSize+count*elementSize > len(data) {
		return fmt.Errorf("page %d can't have %d elements", id, count)
	}
	keys, children := make([][]byte, count), make([]uint64, count)
	for i := range count {
		at := pageHeaderSize + i*elementSize
		e := data[at:]
		key, err := slicePage(data, at, binary.NativeEndian.Uint32(e), binary.NativeEndian.Uint32(e[4:]))
		if err == nil {
			err = checkKey(key, low, high, i == 0)
		}
		if err != nil {
			return fmt.Errorf("element %d of page %d: %w", i, id, err)
		}
		low, keys[i], children[i] = key, key, binary.NativeEndian.Uint64(e[8:])
	}
	for i, child := range children {
		end := high
		if i+1 < count {
			end = keys[i+1]
		}
		if err := c.checkSubtree(child, keys[i], end, depth+1, names); err != nil {
			return err
		}
	}
	return nil
}

func (c *checker) checkLeaf(id uint64, data []byte, count int, low, high []byte, depth int, names *[]string) error {
	if pageHeaderSize+count*elementSize > len(data) {
		return fmt.Errorf("page %d can't have %d elements", id, count)
	}
	for i := range count {
		at := pageHeaderSize + i*elementSize
		e := data[at:]
		flags, pos := binary.NativeEndian.Uint32(e), binary.NativeEndian.Uint32(e[4:])
		keySize, valueSize := binary.NativeEndian.Uint32(e[8:]), binary.NativeEndian.Uint32(e[12:])
		key, err := slicePage(data, at, pos, keySize)
		if err == nil {
			err = checkKey(key, low, high, i == 0)
		}
		var value []byte
		if err == nil {
			value, err = slicePage(data, at+int(pos)+int(keySize), 0, valueSize)
		}
		if err == nil {
			err = c.checkLeafElement(flags, key, value, depth, names)
		}
		if err != nil {
			return fmt.Errorf("element %d of page %d: %w", i, id, err)
		}
		low = key
	}
	return nil
}

// checkLeafElement checks one element of a leaf page: a value, a bucket with its own pages, or an
// inline bucket.
func (c *checker) checkLeafElement(flags uint32, key, value []byte, depth int, names *[]string) error {
	switch {
	case flags == 0:
		return nil
	case flags != bucketFlag:
		return fmt.Errorf("it has the unknown type %x", flags)
	case len(value) < bucketSize:
		return fmt.Errorf("it is a bucket with only %d bytes", len(value))
	case names != nil:
		*names = append(*names, string(key))
	}
	root := binary.NativeEndian.Uint64(value)
	if root != 0 {
		return c.checkBucket(root, depth+1, nil)
	}
	inner := value[bucketSize:]
	if len(inner) < pageHeaderSize || binary.NativeEndian.Uint64(inner) != 0 || binary.NativeEndian.Uint16(inner[8:]) != leafFlag {
		return errors.New("it is a bucket without a page")
	}
	return c.checkLeaf(0, inner, int(binary.NativeEndian.Uint16(inner[10:])), nil, nil, depth+1, nil)
}

// slicePage returns size bytes of data, starting at offset from+pos. It fails if they extend beyond
// the page.
func slicePage(data []byte, from int, pos, size uint32) ([]byte, error) {
	start := uint64(from) + uint64(pos)
	end := start + uint64(size)
	if end > uint64(len(data)) {
		return nil, fmt.Errorf("it ends at byte %d, but its page has only %d bytes", end, len(data))
	}
	return data[start:end], nil
}

// checkKey checks the key of an element. low is the key of the previous element, or for the first
// element the lower bound of the page.
func checkKey(key, low, high []byte, first bool) error {
	switch {
	case low != nil && bytes.Compare(key, low) < 0 || high != nil && bytes.Compare(key, high) >= 0:
		return errors.New("its key is out of order")
	case len(key) == 0, !first && bytes.Equal(key, low):
		return errors.New("its key is empty, or the same as the previous key")
	}
	return nil
}
