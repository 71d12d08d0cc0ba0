package debugcmd

import (
	"archive/tar"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/release"
)

// bundle writes a debug bundle as a .tar.gz archive. It is safe for concurrent use.
type bundle struct {
	folder string
	zip    *gzip.Writer

	mu       sync.Mutex
	tar      *tar.Writer
	manifest manifest
	// err is the error of the first failed write.
	err error
}

// manifest lists the files of a bundle.
type manifest struct {
	Created time.Time    `json:"created"`
	Ended   time.Time    `json:"ended"`
	Metactl string       `json:"metactl"`
	Files   []bundleFile `json:"files"`
}

// bundleFile describes a file of a bundle.
type bundleFile struct {
	Name  string `json:"name"`
	Bytes int    `json:"bytes"`
	// From is the source of the file: a member or a metactl command.
	From string `json:"from"`
	// Error says why the file is missing or incomplete.
	Error string `json:"error,omitempty"`
}

// newBundle returns a bundle that writes to w, with all files under the given top-level folder.
func newBundle(w io.Writer, folder string) *bundle {
	zip := gzip.NewWriter(w)
	return &bundle{folder: folder, zip: zip, tar: tar.NewWriter(zip), manifest: manifest{Created: time.Now().UTC(), Metactl: release.Version()}}
}

// add adds a file to the archive. If the file is missing or incomplete, the last argument gives the
// reason, which is saved as NAME.error.txt.
func (b *bundle) add(name, from string, content []byte, failed string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.manifest.Files = append(b.manifest.Files, bundleFile{Name: name, Bytes: len(content), From: from, Error: failed})
	if len(content) > 0 || failed == "" {
		b.write(name, content)
	}
	if failed != "" {
		b.write(name+".error.txt", []byte(failed+"\n"))
	}
}

// write appends one entry to the tar archive. The caller holds b.mu.
func (b *bundle) write(name string, content []byte) {
	if b.err != nil {
		return
	}
	b.err = b.tar.WriteHeader(&tar.Header{Name: b.folder + "/" + name, Mode: 0o600, Size: int64(len(content)), ModTime: time.Now(), Format: tar.FormatPAX})
	if b.err == nil {
		_, b.err = b.tar.Write(content)
	}
}

// failedFileCount returns the number of files that are missing or incomplete.
func (b *bundle) failedFileCount() (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.manifest.Files {
		if f.Error != "" {
			n++
		}
	}
	return n
}

// close writes the manifest, and closes the archive.
func (b *bundle) close() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.manifest.Ended = time.Now().UTC()
	text, err := json.MarshalIndent(b.manifest, "", "  ")
	if err != nil {
		return err
	}
	b.write("manifest.json", append(text, '\n'))
	if b.err != nil {
		return b.err
	}
	return errors.Join(b.tar.Close(), b.zip.Close())
}
