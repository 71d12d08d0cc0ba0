package datanode

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/google/uuid"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/checksum"
)

const (
	lockFile       = "LOCK"
	identityFile   = "node.json"
	identityFormat = 1
	// sealedFormat applies while the file has seals, which earlier releases would overlook.
	sealedFormat = 2
	// sharedLogFormat applies after OpenShared. Earlier releases would find no logs.
	sharedLogFormat = 3
	// versionedFormat applies after RequireDataVersions. Earlier releases would ignore the
	// versions.
	versionedFormat = 4
	// replicaPrefix begins the names of all files and folders of replicas.
	replicaPrefix = "region-"
	// tempSuffix marks files that can be deleted after a crash.
	tempSuffix = ".tmp"
)

// identity is the content of node.json.
type identity struct {
	Format      int            `json:"format"`
	NodeID      metasrv.NodeID `json:"node_id"`
	StorageUUID string         `json:"storage_uuid"`
	// ClusterID is 0 before the first registration.
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// Incarnation is the last process that has registered with this folder, or 0.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Seals is empty unless a wide table is being split, merged or truncated.
	Seals []Seal `json:"seals,omitempty"`
}

func (id identity) format() int {
	if id.Format == sharedLogFormat || id.Format == versionedFormat {
		return id.Format
	}
	if len(id.Seals) > 0 {
		return sealedFormat
	}
	return identityFormat
}

// Folder is a data folder that this process has locked. It knows which node and cluster it belongs
// to, and whether its disk works. It is safe for concurrent use.
type Folder struct {
	path string
	lock *os.File
	// lockInfo identifies the lock file, and so the folder.
	lockInfo fs.FileInfo
	logger   *slog.Logger
	identity atomic.Pointer[identity]
	diskErr  atomic.Pointer[error]
	// rollbackMu keeps two rollbacks from counting on the same free space. It is also held to set
	// rollbacks, the number of their folders.
	rollbackMu sync.Mutex
	rollbacks  atomic.Uint32
	// mu serializes probes and changes of the identity.
	mu       sync.Mutex
	probedAt time.Time
	// keepsReserve is true once an Agent runs.
	keepsReserve bool
}

// OpenFolder locks the data folder of a node, and creates it if necessary. It returns ErrLocked if
// another process uses the folder. A full disk is no error, but shows in LastDiskError.
func OpenFolder(path string, node metasrv.NodeID, logger *slog.Logger) (f *Folder, err error) {
	f = &Folder{logger: cmp.Or(logger, slog.New(slog.DiscardHandler))}
	if f.path, err = filepath.Abs(path); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(f.path, 0o750); err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	if f.lock, err = os.OpenFile(filepath.Join(f.path, lockFile), os.O_CREATE|os.O_RDWR, 0o600); err != nil {
		return nil, fmt.Errorf("data folder: %w", err)
	}
	switch err = syscall.Flock(int(f.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
	case errors.Is(err, syscall.EWOULDBLOCK):
		err = fmt.Errorf("%w: %s", ErrLocked, f.path)
	case err != nil:
		err = fmt.Errorf("lock data folder %s: %w", f.path, err)
	default:
		err = f.loadIdentity(node)
	}
	if err == nil {
		f.lockInfo, err = f.lock.Stat()
	}
	if err == nil {
		if err = f.checkSpace(); err == nil || isOutOfSpace(err) {
			_ = f.recordProbe(err) // only a running node can free the disk
			return f, nil
		}
		err = fmt.Errorf("data folder %s: %w", f.path, err)
	}
	return nil, errors.Join(err, f.Close())
}

// readIdentity returns the identity of the data folder at path. It is zero for a new folder.
func readIdentity(path string) (identity, error) {
	var id identity
	file, err := os.ReadFile(filepath.Join(path, identityFile))
	if errors.Is(err, fs.ErrNotExist) {
		if names, _ := fs.Glob(os.DirFS(path), replicaPrefix+"*"); len(names) > 0 {
			return id, fmt.Errorf("data folder %s holds replicas but no %s: restore it from a copy, or start with an empty folder", path, identityFile)
		}
		return id, nil
	}
	if err != nil {
		return id, fmt.Errorf("data folder: %w", err)
	}
	data, err := checksum.JSON.Verify("", file, isReleasedIdentity)
	if err == nil {
		err = json.Unmarshal(data, &id)
	}
	if err != nil {
		return id, fmt.Errorf("data folder %s: %s is damaged: %w: restore it from a copy, or start with an empty folder", path, identityFile, err)
	}
	if id.Format != id.format() {
		return id, fmt.Errorf("data folder %s has format %d, this program reads format %d", path, id.Format, identityFormat)
	}
	return id, nil
}

// isReleasedIdentity reports whether file is an identity without a checksum. It gets one when the
// node registers.
func isReleasedIdentity(file []byte) bool {
	var id identity
	decoder := json.NewDecoder(bytes.NewReader(file))
	decoder.DisallowUnknownFields()
	return decoder.Decode(&id) == nil && id.StorageUUID != ""
}

func (f *Folder) loadIdentity(node metasrv.NodeID) error {
	id, err := readIdentity(f.path)
	switch {
	case err != nil:
		return err
	case id.StorageUUID == "":
		return f.saveIdentity(identity{Format: identityFormat, NodeID: node, StorageUUID: uuid.NewString()})
	case id.NodeID != node:
		return fmt.Errorf("data folder %s belongs to node %s, not to node %s: use its id, or an empty folder", f.path, id.NodeID, node)
	}
	f.identity.Store(&id)
	return nil
}

func (f *Folder) saveIdentity(id identity) error {
	data, err := json.MarshalIndent(id, "", "  ")
	if err == nil {
		err = WriteFile(filepath.Join(f.path, identityFile), checksum.JSON.Add("", append(data, '\n')))
	}
	if err != nil {
		return fmt.Errorf("data folder: %w", err)
	}
	f.identity.Store(&id)
	return nil
}

// Path returns the absolute path of the folder.
func (f *Folder) Path() string { return f.path }

// Node returns the node that owns the folder.
func (f *Folder) Node() metasrv.NodeID { return f.identity.Load().NodeID }

// StorageUUID returns the unique id of the folder. A copy of the folder has the same id.
func (f *Folder) StorageUUID() string { return f.identity.Load().StorageUUID }

// ClusterID returns the cluster that the folder belongs to, or 0 before the first BindCluster.
func (f *Folder) ClusterID() uint64 { return f.identity.Load().ClusterID }

// BindCluster records the cluster of the folder for good. It returns ErrOtherCluster if the folder
// has another one, because the ids of regions and replicas are unique only within a cluster.
func (f *Folder) BindCluster(cluster uint64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch id := *f.identity.Load(); id.ClusterID {
	case cluster:
		return nil
	case 0:
		id.ClusterID = cluster
		return f.saveIdentity(id)
	}
	return fmt.Errorf("data folder %s belongs to cluster %d, not to %d: %w", f.path, f.ClusterID(), cluster, ErrOtherCluster)
}

func (f *Folder) incarnation() uint64 { return f.identity.Load().Incarnation }

// storeIncarnation records the incarnation, which distinguishes the folder from its copies. A
// failure is only logged, because a node must start on a full disk.
func (f *Folder) storeIncarnation(incarnation uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := *f.identity.Load()
	id.Incarnation = incarnation
	if err := f.saveIdentity(id); err != nil {
		f.logger.Warn("the incarnation of this process was not stored", "error", err)
	}
}

// Seals implements SealStore.
func (f *Folder) Seals() []Seal { return f.identity.Load().Seals }

// SetSeals implements SealStore.
func (f *Folder) SetSeals(seals []Seal) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.checkPresent(); err != nil {
		return err
	}
	id := *f.identity.Load()
	id.Seals = seals
	id.Format = id.format()
	return f.saveIdentity(id)
}

// markSharedLog keeps earlier releases from opening the folder. On a full disk, the next change of
// the identity does that.
func (f *Folder) markSharedLog() {
	if id := *f.identity.Load(); id.Format < sharedLogFormat {
		id.Format = sharedLogFormat
		if f.saveIdentity(id) != nil {
			f.identity.Store(&id)
		}
	}
}

// RequireDataVersions keeps programs on release 0.4.0 or earlier from opening the folder. Call it
// before the folder gets an entry or a snapshot with a data version above 1.
func (f *Folder) RequireDataVersions() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	id := *f.identity.Load()
	if id.Format == versionedFormat {
		return nil
	}
	if err := f.checkPresent(); err != nil {
		return err
	}
	id.Format = versionedFormat
	return f.saveIdentity(id)
}

// Close unlocks the folder.
func (f *Folder) Close() error { return f.lock.Close() }
