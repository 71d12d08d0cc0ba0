package tablebackup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/metasrv/metasrv"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// A store has this layout. The manifest is written last and deleted first, so a backup is complete
// exactly if it has one.
//
//	tables/CATALOG.SCHEMA.TABLE/ID.json   the manifest
//	tables/CATALOG.SCHEMA.TABLE/ID/       the parts
const (
	tablesFolder    = "tables/"
	manifestSuffix  = ".json"
	manifestVersion = 1
	// idLayout begins an id, so that ids sort by time.
	idLayout = "20060102T150405.000Z"
	// maxFolderName keeps the name of a table's folder within the limits of file systems.
	maxFolderName = 100
)

var (
	idPattern = regexp.MustCompile(`^\d{8}T\d{6}\.\d{3}Z-[a-z2-7]{6}$`)
	// unsafeCharacters are those that some file systems or buckets refuse, or confuse with others.
	unsafeCharacters = regexp.MustCompile(`[^a-z0-9_.-]`)
)

// Backup is a complete backup of a table.
type Backup struct {
	// Table is the name that the table had when the backup began.
	Table metasrv.TableName
	// ID names the backup among those of its table.
	ID string
	// Time is when the backup began. It has every write that was acknowledged before.
	Time time.Time
	// Manifest is nil if Err is set.
	Manifest *datanodepb.BackupManifest
	// Err says why the manifest can't be used.
	Err error
}

// Bytes returns the size of the backup's parts.
func (b Backup) Bytes() (size uint64) {
	for _, region := range b.Manifest.GetRegions() {
		size += sizeOf(region)
	}
	return size
}

// Programs returns the names and versions of the programs that have written the backup.
func (b Backup) Programs() (names []string) {
	for _, region := range b.Manifest.GetRegions() {
		names = append(names, region.GetInfo().GetProgram())
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func sizeOf(region *datanodepb.RegionBackup) (size uint64) {
	for _, part := range region.GetParts() {
		size += part.GetSizeBytes()
	}
	return size
}

func newBackup(table metasrv.TableName) Backup {
	now := time.Now().UTC().Truncate(time.Millisecond)
	return Backup{Table: table, Time: now, ID: now.Format(idLayout) + "-" + strings.ToLower(rand.Text()[:6])}
}

// backupNamed returns the backup with an id, without its manifest. ok is false if that is no id.
func backupNamed(table metasrv.TableName, id string) (b Backup, ok bool) {
	stamp, _, _ := strings.Cut(id, "-")
	began, err := time.Parse(idLayout, stamp)
	return Backup{Table: table, ID: id, Time: began}, err == nil && idPattern.MatchString(id)
}

func (b Backup) partsFolder() string { return folderOf(b.Table) + b.ID + "/" }

func (b Backup) manifestFile() string { return folderOf(b.Table) + b.ID + manifestSuffix }

// folderOf returns the folder with the backups of a table. If the name can't be used as it is, a
// hash keeps the folders of different tables apart.
func folderOf(table metasrv.TableName) string {
	name := table.String()
	safe := unsafeCharacters.ReplaceAllString(strings.ToLower(name), "_")
	if safe == name && strings.Count(name, ".") == 2 && len(name) <= maxFolderName && !strings.HasSuffix(name, ".") {
		return tablesFolder + name + "/"
	}
	hash := checksum(fmt.Appendf(nil, "%q %q %q", table.Catalog, table.Schema, table.Table))
	return fmt.Sprintf("%s%.*s~%.16s/", tablesFolder, maxFolderName, safe, hash)
}

// manifestFile is the content of a manifest's file. The checksum covers Backup without white space.
type manifestFile struct {
	SHA256 string          `json:"sha256"`
	Backup json.RawMessage `json:"backup"`
}

func compact(text []byte) ([]byte, error) {
	var compacted bytes.Buffer
	err := json.Compact(&compacted, text)
	return compacted.Bytes(), err
}

func (f files) putManifest(ctx context.Context, b Backup) error {
	text, err := protojson.Marshal(b.Manifest)
	if err != nil {
		return err
	}
	text, err = compact(text)
	if err != nil {
		return err
	}
	// A json.Encoder would escape characters such as U+2028, and so invalidate the checksum.
	file := fmt.Appendf(nil, `{"sha256":%q,"backup":%s}`+"\n", checksum(text), text)
	var content bytes.Buffer
	if err := json.Indent(&content, file, "", " "); err != nil {
		return err
	}
	return f.put(ctx, b.manifestFile(), content.Bytes())
}

// getManifest reads the manifest in a file. The error is fs.ErrNotExist if there is none.
func (f files) getManifest(ctx context.Context, name string) (*datanodepb.BackupManifest, error) {
	content, err := f.get(ctx, name)
	if err != nil {
		return nil, err
	}
	var file manifestFile
	if err := json.Unmarshal(bytes.TrimPrefix(content, []byte("\uFEFF")), &file); err != nil {
		return nil, f.damaged(name, "the file is no manifest: %v", err)
	}
	text, err := compact(file.Backup)
	if err != nil || checksum(text) != file.SHA256 {
		return nil, f.damaged(name, "the file has a wrong checksum")
	}
	manifest := &datanodepb.BackupManifest{}
	if err := protojson.Unmarshal(text, manifest); err != nil || manifest.GetVersion() != manifestVersion {
		return nil, f.errorFor(name, errNewerBackup)
	}
	return manifest, nil
}

var errNewerBackup = errors.New("a newer release has made this backup: use its metactl")

// load reads the manifest of b. It returns an error if the store fails or lacks the manifest, and
// sets Backup.Err if the manifest can't be used.
func (f files) load(ctx context.Context, b Backup) (Backup, error) {
	manifest, err := f.getManifest(ctx, b.manifestFile())
	switch {
	case errors.Is(err, ErrDamaged), errors.Is(err, errNewerBackup):
		b.Err = err
	case err != nil:
		return b, err
	case manifest.GetId() != b.ID || nameFromProto(manifest.GetTable().GetTableName()) != b.Table:
		b.Err = f.damaged(b.manifestFile(), "the file belongs to backup %s of table %s", manifest.GetId(), nameFromProto(manifest.GetTable().GetTableName()))
	default:
		b.Manifest = manifest
	}
	return b, nil
}

// isGone reports whether another process has deleted a manifest since it was listed.
func isGone(err error) bool { return errors.Is(err, fs.ErrNotExist) }
