package pagesums

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"unsafe"

	"modernc.org/libc"
	sqlite "modernc.org/sqlite/lib"
)

// VFS is the name of the VFS. It checks the existing databases whose names end in ".db", and passes
// other files through. Their pages must have SQLite's default size.
const VFS = "pagesums"

// The driver is translated from C. It keeps its pointers to data and functions in integers.
type (
	openFunc     = func(tls *libc.TLS, vfs, name, file uintptr, flags int32, outFlags uintptr) int32
	fileFunc     = func(tls *libc.TLS, file uintptr) int32
	ioFunc       = func(tls *libc.TLS, file, data uintptr, size int32, offset int64) int32
	truncateFunc = func(tls *libc.TLS, file uintptr, size int64) int32
	syncFunc     = func(tls *libc.TLS, file uintptr, flags int32) int32
	shmMapFunc   = func(tls *libc.TLS, file uintptr, region, size, extend int32, outAddress uintptr) int32
)

func at[T any](address uintptr) *T { return *(**T)(unsafe.Pointer(&address)) }

func bytesAt(address uintptr, size int32) []byte { return unsafe.Slice(at[byte](address), size) }

func funcAt[F any](address uintptr) F { return *(*F)(unsafe.Pointer(&address)) }

// addressOf takes a top-level function, because nothing keeps a closure alive.
func addressOf[F any](f F) uintptr { return *(*uintptr)(unsafe.Pointer(&f)) }

// openFile is a file of the default VFS with its checker.
type openFile struct {
	checker
	database *database
	// base has the methods of the default VFS.
	base *sqlite.Tsqlite3_io_methods
}

var (
	// baseVFS is the address of the default VFS.
	baseVFS uintptr
	// openFiles maps the address of an sqlite3_file to its *openFile.
	openFiles sync.Map
)

func fileAt(address uintptr) *openFile {
	f, _ := openFiles.Load(address)
	return f.(*openFile)
}

// Register makes the VFS known to SQLite. Only the first call has an effect.
var Register = sync.OnceValue(func() (err error) {
	tls := libc.NewTLS()
	defer tls.Close()
	baseVFS = sqlite.Xsqlite3_vfs_find(tls, 0)
	address := sqlite.Xsqlite3_malloc(tls, int32(unsafe.Sizeof(sqlite.Tsqlite3_vfs{})))
	if baseVFS == 0 || address == 0 {
		return errors.New("SQLite can't be initialized")
	}
	vfs := at[sqlite.Tsqlite3_vfs](address)
	*vfs = *at[sqlite.Tsqlite3_vfs](baseVFS)
	vfs.FszOsFile += int32(unsafe.Sizeof(sqlite.Tsqlite3_io_methods{})) // each file has its own methods
	vfs.FxOpen = addressOf[openFunc](open)
	if vfs.FzName, err = libc.CString(VFS); err != nil {
		return err
	}
	if code := sqlite.Xsqlite3_vfs_register(tls, address, 0); code != sqlite.SQLITE_OK {
		return fmt.Errorf("register the VFS %s: %w", VFS, resultCode(code))
	}
	return nil
})

// resultCode is the result of a method of the default VFS.
type resultCode int32

func (c resultCode) Error() string { return fmt.Sprint("SQLite error ", int32(c)) }

func errorOf(code int32) error {
	if code == sqlite.SQLITE_OK {
		return nil
	}
	return resultCode(code)
}

func codeOf(err error) int32 {
	code, isCode := errors.AsType[resultCode](err)
	switch {
	case err == nil || isCode:
		return int32(code)
	case errors.Is(err, ErrMismatch):
		return sqlite.SQLITE_IOERR_DATA
	case errors.Is(err, syscall.ENOSPC):
		return sqlite.SQLITE_FULL
	}
	return sqlite.SQLITE_IOERR_WRITE
}

func open(tls *libc.TLS, _, name, file uintptr, flags int32, outFlags uintptr) int32 {
	base := at[sqlite.Tsqlite3_vfs](baseVFS)
	openBase := func() int32 { return funcAt[openFunc](base.FxOpen)(tls, baseVFS, name, file, flags, outFlags) }
	path, isWAL := strings.CutSuffix(libc.GoString(name), walSuffix)
	if !strings.HasSuffix(path, ".db") {
		return openBase()
	}
	header := at[sqlite.Tsqlite3_file](file)
	header.FpMethods = 0
	d, err := acquire(path)
	if err != nil {
		return sqlite.SQLITE_CANTOPEN
	}
	if code := openBase(); code != sqlite.SQLITE_OK {
		d.release()
		return code
	}
	f := &openFile{checker: mainFile{d}, database: d, base: at[sqlite.Tsqlite3_io_methods](header.FpMethods)}
	if isWAL {
		f.checker = &walFile{database: d}
	}
	openFiles.Store(file, f)
	header.FpMethods = file + uintptr(base.FszOsFile)
	overrideMethods(at[sqlite.Tsqlite3_io_methods](header.FpMethods), f.base)
	return sqlite.SQLITE_OK
}

func overrideMethods(methods, base *sqlite.Tsqlite3_io_methods) {
	*methods = *base
	methods.FiVersion = min(base.FiVersion, 2) // version 3 would map pages into memory
	methods.FxClose = addressOf[fileFunc](closeFile)
	methods.FxRead = addressOf[ioFunc](readFile)
	methods.FxWrite = addressOf[ioFunc](writeFile)
	methods.FxTruncate = addressOf[truncateFunc](truncateFile)
	methods.FxSync = addressOf[syncFunc](syncFile)
	methods.FxShmMap = addressOf[shmMapFunc](mapIndex)
	methods.FxDeviceCharacteristics = addressOf[fileFunc](describeDevice)
}

func closeFile(tls *libc.TLS, file uintptr) int32 {
	f := fileAt(file)
	openFiles.Delete(file)
	defer f.database.release()
	return funcAt[fileFunc](f.base.FxClose)(tls, file)
}

func readFile(tls *libc.TLS, file, data uintptr, size int32, offset int64) int32 {
	f := fileAt(file)
	code := funcAt[ioFunc](f.base.FxRead)(tls, file, data, size, offset)
	if code != sqlite.SQLITE_OK && code != sqlite.SQLITE_IOERR_SHORT_READ { // a short read is filled with zeros
		return code
	}
	if err := f.afterRead(bytesAt(data, size), offset); err != nil {
		return codeOf(err)
	}
	return code
}

func writeFile(tls *libc.TLS, file, data uintptr, size int32, offset int64) int32 {
	f := fileAt(file)
	return codeOf(f.write(bytesAt(data, size), offset, func() error {
		return errorOf(funcAt[ioFunc](f.base.FxWrite)(tls, file, data, size, offset))
	}))
}

func truncateFile(tls *libc.TLS, file uintptr, size int64) int32 {
	f := fileAt(file)
	return codeOf(f.truncate(size, func() error { return errorOf(funcAt[truncateFunc](f.base.FxTruncate)(tls, file, size)) }))
}

func syncFile(tls *libc.TLS, file uintptr, flags int32) int32 {
	f := fileAt(file)
	return codeOf(f.sync(func() error { return errorOf(funcAt[syncFunc](f.base.FxSync)(tls, file, flags)) }))
}

// mapIndex maps a part of the log's index. If that fails after the sync of a commit, such as on a
// full disk, SQLite takes the commit back. It may then overwrite or delete the commit's frames.
func mapIndex(tls *libc.TLS, file uintptr, region, size, extend int32, outAddress uintptr) int32 {
	f := fileAt(file)
	code := funcAt[shmMapFunc](f.base.FxShmMap)(tls, file, region, size, extend, outAddress)
	if code != sqlite.SQLITE_OK && region > 0 { // the first region is mapped before any commit
		_ = f.database.clearCommit() // code has the cause
	}
	return code
}

// describeDevice makes SQLite read whole pages, also of large values.
func describeDevice(tls *libc.TLS, file uintptr) int32 {
	return funcAt[fileFunc](fileAt(file).base.FxDeviceCharacteristics)(tls, file) &^ sqlite.SQLITE_IOCAP_SUBPAGE_READ
}
