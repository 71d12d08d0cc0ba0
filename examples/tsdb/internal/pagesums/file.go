package pagesums

import "encoding/binary"

// headerReadBytes is the longest part of a page that SQLite reads. It reads the whole page later.
const headerReadBytes = 100

// checker keeps the checksums of a file that a connection has opened. Each func argument does the
// operation on that file.
type checker interface {
	afterRead(data []byte, offset int64) error
	write(data []byte, offset int64, write func() error) error
	truncate(size int64, truncate func() error) error
	sync(sync func() error) error
}

// mainFile is the checker of a database file. Only checkpoints change that file.
type mainFile struct{ *database }

func (f mainFile) afterRead(data []byte, offset int64) error {
	if len(data) <= headerReadBytes {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.verify(data, f.pages.get(offset/pageBytes))
}

func (f mainFile) write(data []byte, offset int64, write func() error) error {
	sum := checksum(data)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.damage(); err != nil {
		return err
	}
	if err := f.store(binary.BigEndian.AppendUint32(nil, sum), offsetOfSum(offset/pageBytes)); err != nil {
		return err
	}
	f.pages.set(offset/pageBytes, sum)
	return write()
}

func (f mainFile) truncate(size int64, truncate func() error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if pages := size / pageBytes; pages < int64(len(f.pages)) {
		if f.file != nil {
			if err := f.file.Truncate(offsetOfSum(pages)); err != nil {
				return err
			}
		}
		f.pages = f.pages[:pages]
	}
	return truncate()
}

// sync ends a checkpoint of the whole log. SQLite may then delete the log with its last commit.
func (f mainFile) sync(sync func() error) error {
	if err := f.clearCommit(); err != nil {
		return err
	}
	return sync()
}

// clearCommit erases the stored commit, and syncs the file of the checksums.
func (d *database) clearCommit() error {
	d.mu.Lock()
	file := d.file
	err := d.damage()
	if err == nil {
		err = d.store(make([]byte, commitBytes), 0)
	}
	d.mu.Unlock()
	if err != nil || file == nil {
		return err
	}
	return file.Sync()
}

// walFile is the checker of a write-ahead log.
type walFile struct {
	*database
	// commit is the last commit that the connection has written and not synced, or nil.
	commit []byte
}

func (f *walFile) afterRead(data []byte, offset int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(data) < pageBytes {
		return f.damage()
	}
	page := data[len(data)-pageBytes:] // a recovery reads the header of the frame too
	if known := f.frames.get(frameAt(offset)); known != 0 {
		return f.verify(page, known)
	}
	f.frames.set(frameAt(offset), checksum(page))
	return f.damage()
}

func (f *walFile) write(data []byte, offset int64, write func() error) error {
	f.mu.Lock()
	err := f.damage()
	f.mu.Unlock()
	if err == nil {
		err = write()
	}
	var sum uint32
	if err != nil {
		f.commit = nil
	} else if len(data) == pageBytes {
		sum = checksum(data)
	} else {
		f.commit = encodeCommit(data, offset)
	}
	if len(data) == pageBytes {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.frames.set(frameAt(offset), sum)
	}
	return err
}

func (f *walFile) truncate(_ int64, truncate func() error) error { return truncate() }

// sync stores the commit after it has become durable. That needs no sync of its own, because an
// earlier commit is a valid lower bound too.
func (f *walFile) sync(sync func() error) error {
	commit := f.commit
	f.commit = nil
	if err := sync(); err != nil || commit == nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	_ = f.store(commit, 0) // the transaction is durable, and must not fail
	return nil
}
